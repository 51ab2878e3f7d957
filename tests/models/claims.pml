/* The claims of one scheduled run, on schedule and late: rule R11 of leader/DESIGN.md, with three servers.
 *
 * Properties:
 * 1. The run starts at most once. The only exception is in "Rare cases" of leader/DESIGN.md: two
 *    scheduled calls may both start it if a server loses its data while they wait.
 * 2. A call that begins during an outage stores no claim until a server returns, so it cannot block the run.
 *    In an outage, only a minority of the servers shows the holder.
 * 3. With reruns, property 1 holds unless both a scheduled start and a late call have LEADER_RERUN. Then that
 *    call may start the run again, but no start ever follows a late one.
 *
 * Time has two phases. During the wait of the scheduled calls, any node may claim at any server, which
 * covers all elections and delays, and a former leader that finishes its claim without the lease. After the
 * wait, the leader may make late calls, and at most one node leads (lease.pml). A lost or delayed message
 * is a step that is not taken, or is taken later. The steps are at the end of this file. Names in backticks
 * refer to the code.
 */

#include "common.pml"

#ifndef NODES
#define NODES 3
#endif
#if NODES > 3
#error IS_NO_NODE_IN_DOUBT supports at most three nodes
#endif
#define SERVERS 3

/* With OUTAGES=0, all servers always show the holder, and each call is confirmed as it begins. That is a
 * reduction for property 1, since a confirmation only delays a claim. */
#ifndef OUTAGES
#define OUTAGES 1
#endif

/* With RERUNS=1, any call may have LEADER_RERUN, and any start may be recorded as interrupted. */
#ifndef RERUNS
#define RERUNS 0
#endif

/* Rules. Without any one of them, a property is violated. */
mtype = {
  confirm_before_claim,       /* `ScheduledRunClaimer._build_request` */
  confirm_needs_majority,     /* `JobClaimVoteTally.is_holder_confirmed` */
  claim_needs_majority,       /* `JobClaimVoteTally.is_won` */
  server_grants_one_claim,    /* `claim` in jobs.lua */
  wait_ends_before_late_run,  /* `default_wait_ms`, `CatchUpService._own_obstacle` */
  old_start_conflicts,        /* `ScheduledRunClaimer._forbids_late_call` */
  read_start_forbids_claim,   /* `ScheduledRunClaimer._conflicting_start` */
  own_start_forbids_claim,    /* `RunCache.add_own` */
  read_runs,                  /* `CatchUpService._check_once`: an epoch counts only if the runs were read */
  read_epochs_after_runs,     /* `CatchUpService._check_once` */
  loss_voids_evidence,        /* `read_data_epoch`, `nodes_in_doubt`: neither an old epoch nor its reports count */
  ask_every_candidate,        /* `nodes_in_doubt` */
  need_majority_of_epochs,    /* `nodes_in_doubt` */
  report_shows_start,         /* `StartRecord.with_start` */
  no_report_while_claiming,   /* `StartRecord.report` */
  save_before_start,          /* `JobCoordinator.save_start`, `StartRecord.with_jobs` */
  check_in_term_of_claim,     /* `ScheduledRunClaimer.step` */
  late_win_needs_leadership,  /* `ScheduledRunClaimer._has_won` */
  rerun_needs_run_consent,    /* `JobHistoryStore.repeatable_run` */
  rerun_needs_guard_consent,  /* `JobClaimRequest.repeats` */
  rerun_needs_scheduled_run,  /* `JobHistoryStore.repeatable_run` */
  rerun_conflicts_with_rerun, /* `ScheduledRunClaimer._forbids_late_call` */
  rerun_is_saved_as_rerun,    /* `JobCoordinator.save_start`, `rerun_start_ms` */
  rerun_check_needs_history,  /* `CatchUpService._doubt`: otherwise a reported first start leaves its node in doubt */
  rerun_check_is_for_reruns   /* `_reject_outright`: the history vetoes any other late call after that check */
};

/* Goals. Each one is reachable. */
mtype = {
  scheduled_start,
  late_start,
  late_start_after_failover,    /* the former leader had a grant for its own late call */
  late_start_after_total_loss,  /* all servers lost their data during the wait */
  late_start_after_outage,      /* a scheduled call began in an outage, and one server confirmed its holder */
  rerun_start,
  rerun_after_total_loss,       /* all servers lost their data during the wait, and none has the first start */
  documented_second_start       /* the exception to property 1 */
};

#define QUORUM 2
#define NOBODY 7
#define STARTED 6  /* the claim of a call that has started the run */

/* Sets of nodes are bit masks. */
#define NODE_BIT(n) (1 << (n))
#define HAS(set, n) ((set) >> (n) & 1)

/* A server vouches for a node if it cannot have lost that node's start. That is so if its data epoch began
 * before the run was due, or if the node has reported in this epoch that it has not started the run.
 * A rerun only needs to know that the node has made no rerun. So these sets have a second bit for each node. */
#define FOR_RERUN(n) ((n) + NODES)
#define ALL_NODES (NODE_BIT(NODES + RERUNS * NODES) - 1)
typedef Server {
  byte claim = NOBODY;           /* the node whose claim it stores, or STARTED */
  bit has_repeatable_start;      /* instead of STARTED, since a rerun's claim is stored beside it */
  byte vouches_for = ALL_NODES;
  bit shows_holder = true;       /* it is reachable, and has the lease record */

  /* The nodes' knowledge of this server. */
  byte confirmed_to;             /* the nodes that count its confirmation */
  byte granted_to;               /* the nodes that count its grant: `JobClaimVoteTally` */
  bit are_runs_read;             /* by the leader's check */
  bit is_epoch_read;
  byte epoch_vouches_for;        /* for the epoch that was read, which may have ended since */

  bit was_lost_in_wait           /* recorded only for a goal */
}

/* The stages of a node's call. All calls of a node share one nonce until one of them starts the run. That
 * covers a guard that repeats its request after an agent restart. */
#define IDLE 0
#define CONFIRMING 1
#define CLAIMING 2
#define WON 3
#define IS_UNDECIDED(n) (stage[n] == CONFIRMING || stage[n] == CLAIMING)

Server servers[SERVERS];
byte stage[NODES];
bit is_late_call[NODES];
bit has_consent[NODES];       /* `JobClaimRequest.has_rerun`, for a late call that has a run to repeat */
bit is_rerun_call[NODES];     /* `JobClaimRequest.repeats` */
bit is_start_saved[NODES];    /* `StartRecordFile` */
bit is_rerun_saved[NODES];
bit has_passed_check[NODES];  /* `JobClaimRequest.checked_term` */
byte leader = NOBODY;
bit is_wait_over;
bit is_any_start_repeatable;
bit sees_repeatable_run;      /* in the leader's history */

/* The past, for the properties and the goals. */
bit has_started, has_started_late, was_data_lost_in_wait, has_deposed_claimant, was_confirmed_in_outage;
bit has_scheduled_start_with_consent;
byte called_in_outage;  /* the nodes whose call began in an outage, if no server has returned since */

/* Temporary values, which are 0 between steps. */
byte i, j, node;

/* The number of servers whose set "field" has node n. For a single bit, n is 0. */
#define COUNT(field, n) (HAS(servers[0].field, n) + HAS(servers[1].field, n) + HAS(servers[2].field, n))
#define MAY_WAIT (!is_wait_over || !RULE(wait_ends_before_late_run))
/* Here a rerun passes over all repeatable starts. The code passes over only one of them. */
#define IS_FREE(n, s, is_rerun) \
  ((is_rerun || !servers[s].has_repeatable_start) && \
   (servers[s].claim == NOBODY || servers[s].claim == n || (is_rerun && !RULE(rerun_conflicts_with_rerun))))

/* Calls and claims. */

/* Begin a scheduled or a late call: `JobCoordinator.claim`, `ClaimRoutes._await_late_decision`. */
inline begin_call(n, is_late) {
  printf("node %d begins a call (late: %d)\n", n, is_late);
  stage[n] = (OUTAGES && RULE(confirm_before_claim) -> CONFIRMING : CLAIMING);
  is_late_call[n] = is_late;
  IF(COUNT(shows_holder, 0) < QUORUM, called_in_outage = called_in_outage | NODE_BIT(n))
}

/* The check before a late claim does not look at the guard. So if the history has a repeatable run, a guard
 * without LEADER_RERUN passes the weaker check too, and after a data loss only the history's veto stops it. */
#define REPEATS(consents) (sees_repeatable_run && (consents || !RULE(rerun_needs_guard_consent)))
#define MAY_CALL_LATE(n, consents) \
  (stage[n] == IDLE && leader == n && has_passed_check[n] && \
   (!sees_repeatable_run || REPEATS(consents) || !RULE(rerun_check_is_for_reruns)))

/* Begin a late call, with or without LEADER_RERUN: `JobCoordinator.claim`. */
inline begin_late_call(n, consents) {
  begin_call(n, true);
  has_consent[n] = consents && sees_repeatable_run;
  is_rerun_call[n] = REPEATS(consents);
  IF(has_consent[n], printf("the call of node %d asks for a rerun\n", n))
}

inline discard_votes(n) {
  for (i : 0 .. SERVERS - 1) {
    servers[i].confirmed_to = servers[i].confirmed_to & ~NODE_BIT(n);
    servers[i].granted_to = servers[i].granted_to & ~NODE_BIT(n)
  }
}

#define MAY_CONFIRM(n, s) (stage[n] == CONFIRMING && (!is_wait_over || leader == n) && servers[s].shows_holder)

/* Read that a server shows this node as the holder: `ConfirmHolder`, `is_holder`. After a majority, the node
 * claims, even if these servers have failed since: `ScheduledRunClaimer._update_claim`. */
inline confirm(n, s) {
  printf("server %d shows node %d as the holder\n", s, n);
  servers[s].confirmed_to = servers[s].confirmed_to | NODE_BIT(n);
  REMEMBER(late_start_after_outage, IF(HAS(called_in_outage, n) && !is_late_call[n], was_confirmed_in_outage = true));
  IF(COUNT(confirmed_to, n) >= (RULE(confirm_needs_majority) -> QUORUM : 1), discard_votes(n); stage[n] = CLAIMING)
}

/* After the wait, only the leader claims: `ScheduledRunClaimer._may_begin_claim`. But one server may
 * still name a former leader, and complete that leader's majority: `is_holder`. */
#define MAY_CLAIM(n) \
  (stage[n] == CLAIMING && \
   (!is_wait_over || leader == n || (!RULE(late_win_needs_leadership) && COUNT(granted_to, n) > 0)))
#define ACCEPTS(n, s) \
  (IS_FREE(n, s, is_rerun_call[n]) || !RULE(server_grants_one_claim) || (!RULE(old_start_conflicts) && is_late_call[n]))

/* Store a claim and count the grant: `claim` in jobs.lua, `JobClaimVoteTally.on_reply`. A majority wins:
 * `ScheduledRunClaimer._decide`. The job may start much later, even after the leadership has ended. */
inline grant(n, s) {
  printf("server %d grants the claim of node %d\n", s, n);
  assert(!HAS(called_in_outage, n));
  servers[s].claim = n;
  servers[s].granted_to = servers[s].granted_to | NODE_BIT(n);
  IF(COUNT(granted_to, n) >= (RULE(claim_needs_majority) -> QUORUM : 1),
     discard_votes(n); stage[n] = WON; printf("node %d wins its claim\n", n))
}

/* End a call. Its claims stay on the servers: `JobCoordinator._finish_claim`. */
inline end_call(n) {
  printf("the call of node %d ends\n", n);
  stage[n] = IDLE;
  is_late_call[n] = false; has_consent[n] = false; is_rerun_call[n] = false;
  called_in_outage = called_in_outage & ~NODE_BIT(n);
  discard_votes(n)
}

inline forget_reads() {
  for (i : 0 .. SERVERS - 1) {
    servers[i].are_runs_read = false; servers[i].is_epoch_read = false; servers[i].epoch_vouches_for = 0
  }
}

#define IS_DOCUMENTED_EXCEPTION(n) (!is_late_call[n] && was_data_lost_in_wait)
#define IS_REQUESTED_RERUN(n) (has_consent[n] && has_scheduled_start_with_consent)
#define IS_REPEATABLE(n, consents) \
  ((consents || !RULE(rerun_needs_run_consent)) && (!is_late_call[n] || !RULE(rerun_needs_scheduled_run)))

/* Sync the start to disk and answer the guard: `StartRecordFile.save_start`, `JobCoordinator._start_run`.
 * A crash in between could only prevent later starts, so this is one step.
 * A run with LEADER_RERUN then records its consent: `RunTicketStore.open`. */
inline start(n, consents) {
  printf("node %d starts the run (allows a rerun: %d)\n", n, consents);
  assert(!has_started || (!has_started_late && (IS_DOCUMENTED_EXCEPTION(n) || IS_REQUESTED_RERUN(n))));
  REACH(scheduled_start, !is_late_call[n]);
  REACH(late_start, is_late_call[n]);
  REACH(late_start_after_failover, is_late_call[n] && has_deposed_claimant && n == 1);
  REACH(late_start_after_total_loss, is_late_call[n] && COUNT(was_lost_in_wait, 0) == SERVERS);
  REACH(late_start_after_outage, is_late_call[n] && was_confirmed_in_outage);
  REACH(rerun_start, has_started && is_late_call[n]);
  REACH(rerun_after_total_loss,
        has_started && is_late_call[n] && COUNT(was_lost_in_wait, 0) == SERVERS && !COUNT(has_repeatable_start, 0));
  REACH(documented_second_start, has_started && !is_late_call[n]);
  is_start_saved[n] = RULE(save_before_start);
  is_rerun_saved[n] = is_rerun_saved[n] || (is_rerun_call[n] && RULE(rerun_is_saved_as_rerun));
  is_any_start_repeatable = is_any_start_repeatable || IS_REPEATABLE(n, consents);
  has_scheduled_start_with_consent = has_scheduled_start_with_consent || (consents && !is_late_call[n]);
  has_started = true;
  has_started_late = has_started_late || is_late_call[n];
  for (i : 0 .. SERVERS - 1) {
    IF(servers[i].claim == n && IS_REPEATABLE(n, consents), servers[i].claim = NOBODY; servers[i].has_repeatable_start = true);
    IF(servers[i].claim == n, servers[i].claim = STARTED)
  }
  /* The cache forbids another claim until the agent restarts, and a restart also ends its checks. */
  IF(RULE(own_start_forbids_claim) && leader == n, has_passed_check[n] = false; forget_reads());
  end_call(n)
}

/* The check before a late claim. */

/* Find the start in the history, as interrupted: `JobHistoryStore.repeatable_run`. The history may lack all
 * later starts. It keeps this one during a check and its claim, but the next leader's may lack it too. */
inline see_repeatable_run() {
  printf("node %d sees an interrupted run that may be repeated\n", leader);
  sees_repeatable_run = true
}

#define MAY_READ_RUNS(s) \
  (!servers[s].are_runs_read && \
   (IS_FREE(leader, s, sees_repeatable_run) || !RULE(read_start_forbids_claim) || !RULE(old_start_conflicts)))

/* Read a server's runs, and find no conflicting start: `JobRunTracker.refresh`. */
inline read_stored_runs(s) {
  printf("node %d reads the runs of server %d\n", leader, s);
  servers[s].are_runs_read = true
}

#define MAY_READ_EPOCH(s) \
  (!servers[s].is_epoch_read && (servers[s].are_runs_read || !RULE(read_epochs_after_runs) || !RULE(read_runs)))

/* Read a server's data epoch: `CatchUpService._read_epochs`. */
inline read_epoch(s) {
  printf("node %d reads the epoch of server %d\n", leader, s);
  servers[s].is_epoch_read = true;
  servers[s].epoch_vouches_for = servers[s].vouches_for
}

#define NEEDED_BIT(n) (sees_repeatable_run || !RULE(rerun_check_needs_history) -> FOR_RERUN(n) : n)
#define VOUCHES(s, n) ((servers[s].are_runs_read || !RULE(read_runs)) && HAS(servers[s].epoch_vouches_for, NEEDED_BIT(n)))
#define IS_CLEARED(n) \
  (n >= NODES || (!RULE(ask_every_candidate) && n != leader) || \
   VOUCHES(0, n) + VOUCHES(1, n) + VOUCHES(2, n) >= (RULE(need_majority_of_epochs) -> QUORUM : 1))
#define IS_NO_NODE_IN_DOUBT \
  (COUNT(are_runs_read, 0) >= QUORUM && IS_CLEARED(0) && IS_CLEARED(1) && IS_CLEARED(2))

/* Allow late claims in this term: `CatchUpService._doubt`, `nodes_in_doubt`. */
inline pass_check() {
  printf("node %d has no node in doubt\n", leader);
  has_passed_check[leader] = true;
  forget_reads()
}

#define REPORTED_BITS(n) \
  ((!is_start_saved[n] || !RULE(report_shows_start)) << n | (RERUNS && !is_rerun_saved[n]) << FOR_RERUN(n))

/* Report "not started" or "no rerun" for all epochs so far: `CatchUpService._publish_report`, `StartRecord.report`.
 * A missing report can only prevent a start. So each node reports whenever it may, after every step. */
inline report() {
  for (node : 0 .. NODES - 1) {
    if
    :: stage[node] == IDLE || !RULE(no_report_while_claiming) ->
       for (i : 0 .. SERVERS - 1) {
         servers[i].vouches_for = servers[i].vouches_for | REPORTED_BITS(node);
         IF(servers[i].is_epoch_read, servers[i].epoch_vouches_for = servers[i].epoch_vouches_for | REPORTED_BITS(node))
       }
       skip
    :: else
    fi
  }
}

/* Elections and faults. */

/* Begin a new term, which the same node may win: `Elector._win`, `ScheduledRunClaimer._restart_claim`. */
inline elect(n) {
  if
  :: leader != NOBODY ->
     REMEMBER(late_start_after_failover, has_deposed_claimant = leader == 0 && is_late_call[0] && COUNT(granted_to, 0));
     IF(RULE(check_in_term_of_claim), has_passed_check[leader] = false);
     IF(IS_UNDECIDED(leader) && is_late_call[leader] && RULE(late_win_needs_leadership), end_call(leader));
     forget_reads()
  :: else
  fi;
  printf("node %d leads in a new term\n", n);
  IF(IS_UNDECIDED(n) && is_late_call[n], end_call(n));
  sees_repeatable_run = false;
  leader = n
}

/* Lose all data, so that a new epoch begins: `read_data_epoch`. */
inline lose_data(s) {
  printf("server %d loses its data\n", s);
  servers[s].claim = NOBODY;
  servers[s].has_repeatable_start = false;
  IF(RULE(loss_voids_evidence), servers[s].vouches_for = 0);
  was_data_lost_in_wait = was_data_lost_in_wait || MAY_WAIT;
  REMEMBER(late_start_after_total_loss, servers[s].was_lost_in_wait = !is_wait_over);
  REMEMBER(rerun_after_total_loss, servers[s].was_lost_in_wait = !is_wait_over)
}

/* Become unreachable or lose the lease record, while the leader's deadline has not passed: `validity_ns`. */
inline fail(s) {
  printf("server %d no longer shows the holder\n", s);
  servers[s].shows_holder = false
}

/* Store the lease again: `Elector._win`. */
inline recover(s) {
  printf("server %d shows the holder again\n", s);
  servers[s].shows_holder = true;
  called_in_outage = 0
}

/* Reach the earliest time of a late call: `CatchUpService._own_obstacle`. */
inline end_wait() {
  printf("the wait of the scheduled calls ends\n");
  is_wait_over = true;
  for (node : 0 .. NODES - 1) { IF(IS_UNDECIDED(node) && !MAY_WAIT, end_call(node)) }
}

/* A reduction: the servers are interchangeable, so their order does not matter. */
#define SERVER_KEY(s) \
  (servers[s].has_repeatable_start << 24 | servers[s].shows_holder << 23 | servers[s].confirmed_to << 20 | \
   servers[s].claim << 17 | servers[s].vouches_for << 11 | servers[s].granted_to << 8 | \
   servers[s].epoch_vouches_for << 2 | servers[s].are_runs_read << 1 | servers[s].is_epoch_read)
#define SWAP_FIELD(field) SWAP(servers[i].field, servers[i + 1].field)
inline sort_servers() {
  i = 0;
  do
  :: i < SERVERS - 1 && SERVER_KEY(i) > SERVER_KEY(i + 1) ->
     SWAP_FIELD(claim); SWAP_FIELD(vouches_for); SWAP_FIELD(granted_to); SWAP_FIELD(are_runs_read);
     SWAP_FIELD(is_epoch_read); SWAP_FIELD(epoch_vouches_for); SWAP_FIELD(was_lost_in_wait);
     SWAP_FIELD(shows_holder); SWAP_FIELD(confirmed_to); SWAP_FIELD(has_repeatable_start);
     i = 0
  :: i < SERVERS - 1 && SERVER_KEY(i) <= SERVER_KEY(i + 1) -> i++
  :: else -> break
  od
}

inline finish_step() {
  report();
#if SORT_SERVERS
  sort_servers();
#endif
  i = 0; j = 0; node = 0
}

/* The steps. Each one is atomic, and the search tries them in every order. */

#define STEP(action) d_step { action; finish_step() }

#define NODE (_pid % NODES)
active [NODES] proctype nodes() {
  do
  :: STEP(stage[NODE] == IDLE && MAY_WAIT -> begin_call(NODE, false))
  :: STEP(MAY_CALL_LATE(NODE, false) -> begin_late_call(NODE, false))
#if RERUNS
  :: STEP(MAY_CALL_LATE(NODE, true) -> begin_late_call(NODE, true))
  :: STEP(stage[NODE] == WON -> start(NODE, true))
#endif
  :: STEP(MAY_CONFIRM(NODE, 0) -> confirm(NODE, 0))
  :: STEP(MAY_CONFIRM(NODE, 1) -> confirm(NODE, 1))
  :: STEP(MAY_CONFIRM(NODE, 2) -> confirm(NODE, 2))
  :: STEP(MAY_CLAIM(NODE) && ACCEPTS(NODE, 0) -> grant(NODE, 0))
  :: STEP(MAY_CLAIM(NODE) && ACCEPTS(NODE, 1) -> grant(NODE, 1))
  :: STEP(MAY_CLAIM(NODE) && ACCEPTS(NODE, 2) -> grant(NODE, 2))
  :: STEP(stage[NODE] == WON -> start(NODE, false))
  :: STEP(stage[NODE] != IDLE -> end_call(NODE))  /* a refusal, a timeout, a lost answer or a crash */
  :: STEP(is_wait_over -> elect(NODE))
  od
}

#define SERVER (_pid % SERVERS)
#define IS_CHECKING (leader != NOBODY && !has_passed_check[leader])
active [SERVERS] proctype server() {
  do
  :: STEP(IS_CHECKING && MAY_READ_RUNS(SERVER) -> read_stored_runs(SERVER))
  :: STEP(IS_CHECKING && MAY_READ_EPOCH(SERVER) -> read_epoch(SERVER))
  :: STEP(lose_data(SERVER))
  :: STEP(OUTAGES && servers[SERVER].shows_holder -> fail(SERVER))
  :: STEP(!servers[SERVER].shows_holder -> recover(SERVER))
  od
}

active proctype cluster() {
  do
  :: STEP(!is_wait_over -> end_wait())
  :: STEP(leader != NOBODY && is_any_start_repeatable && !sees_repeatable_run -> see_repeatable_run())
  :: STEP(IS_CHECKING && IS_NO_NODE_IN_DOUBT -> pass_check())
  od
}
