/* The lease of one election: rules R1 to R4, R7 and R8 of leader/DESIGN.md, with two agents.
 *
 * Property: at most one agent leads.
 *
 * The agents have more freedom than the code gives them. They may send any request at any time, and may
 * take one free record without waiting for a majority of free ones. A pause or a partition is a step that
 * is not taken. The steps are at the end of this file. Names in backticks refer to the code.
 */

#include "common.pml"

#ifndef SERVERS
#define SERVERS 3
#endif
#ifndef MAX_DELAYED
#define MAX_DELAYED 1      /* the number of requests and replies that are delayed at the same time */
#endif
#ifndef STEPS_PER_LEASE
#define STEPS_PER_LEASE 1  /* the resolution of time */
#endif
#ifndef WATCH_PERCENT
#define WATCH_PERCENT 100  /* the share of the lease for which a record is watched; R1 requires all of it */
#endif
#ifndef ALIAS
#define ALIAS 0            /* whether addresses 0 and 1 of agent 0 both lead to server 0 */
#endif
#if MAX_DELAYED > 2
#error FREE_SLOT supports at most two delayed messages
#endif

/* Rules. Without any one of them, two agents lead. */
mtype = {
  r1_watch_full_lease,       /* `ServerLeaseTracker.takeable_at` */
  r1_watch_fresh_record,     /* `ServerLeaseTracker.takeable_at`: only a released record is free at once */
  r1_watch_from_receipt,     /* `ServerLeaseTracker._store_record` */
  r1_restart_watch,          /* `ServerLeaseTracker._store_record`: each new version restarts the watch */
  r1_compare_process,        /* `carry_out`: a record from an older file becomes fresh */
  r2_majority,               /* `majority` */
  r3_count_from_send,        /* `Elector._count_vote` */
  r3_drift_margin,           /* `validity_ns` */
  r3_deadline_of_majority,   /* `JointQuorum.deadline`: a minority of newer grants does not extend it */
  r4_stop_before_release,    /* `Elector._yield` */
  r4_discard_grants,         /* `LeaseTenure.enter` */
  r4_ignore_late_grants,     /* `LeaseTenure.counts_as_vote` */
  r4_never_reuse_holder,     /* `Elector._request_votes` */
  r4_release_checks_holder,  /* `refusal` */
  r7_count_by_run_id,        /* `votes` */
  r8_take_checks_version,    /* `refusal` */
  r8_renewal_checks_holder,  /* `refusal` */
  r8_unique_nonce,           /* `Elector._send` */
  r8_timeout_is_no_grant,    /* `Elector._on_timeout` */
  r8_own_name_is_no_grant    /* `Elector._count_vote` */
};

/* Goals. Each one is reachable. */
mtype = {
  agent_0_leads,
  agent_1_leads,
  failover,                  /* agent 1 succeeds agent 0, although nothing was released */
  handover,                  /* agent 1 succeeds agent 0, although no time has passed */
  lease_is_extended,         /* agent 0 leads for a whole lease without interruption */
  fresh_record_is_taken,
  delayed_grant_counts
};

#define AGENTS 2
#define QUORUM (RULE(r2_majority) -> SERVERS / 2 + 1 : SERVERS / 2)
#define SERVER_AT(a, address) (ALIAS && a == 0 && address == 1 -> 0 : address)

/* In each step of time, each clock advances by SLOW or by FAST. So their rates differ by up to 10 %. */
#define SLOW 9
#define FAST 10
#define LEASE (FAST * STEPS_PER_LEASE)
#define VALIDITY (RULE(r3_drift_margin) -> LEASE * 9 / 10 : LEASE)
#define WATCH_TIME (RULE(r1_watch_full_lease) -> LEASE * WATCH_PERCENT / 100 : LEASE - FAST)

/* A record is held by the current holder of agent 0 or 1, or has one of these values. */
#define ENDED 2  /* held by a holder that its agent has given up */
#define RELEASED 3
#define FRESH 4

/* The kinds of messages. */
#define EMPTY 0
#define OBSERVE 1
#define TAKE 2
#define RENEW 3
#define RELEASE 4
#define REPLY 5

/* Versions are only compared for equality. So a copy of a version is the bit is_current, which says whether
 * the server still has that version. */

/* An agent's knowledge of one address: `ServerLeaseTracker`, `LeaseGrant`. */
typedef Link {
  byte watched_for;  /* the time since the version was first seen, up to WATCH_TIME */
  byte grant_left;   /* the time for which the newest grant still counts */
  bit is_current;
  bit saw_fresh      /* set only without r8_unique_nonce */
}

/* A request, which later becomes its reply: `LeaseRequest`, `LeaseReplyReceived`. */
typedef Message {
  byte kind, sender, address;
  byte holder;       /* the sender's current holder, or ENDED */
  byte record;       /* the record that a reply shows */
  byte age;          /* the time since the request was sent, up to LEASE */
  bit is_current;    /* of the version that a take expects, or that a reply shows */
  bit is_granted
}

byte records[SERVERS] = RELEASED;
Link links[AGENTS * SERVERS];
Message messages[MAX_DELAYED + 1];  /* slot 0 is for an exchange without delay */
bit leads[AGENTS];

/* The past, which is recorded only for the goals. */
bit has_agent_0_led, has_released, has_time_passed;
byte steps_led;

/* Temporary values, which are 0 between steps. */
byte agent, server, slot, count, i, j;

#define LINK(a, address) links[(a) * SERVERS + (address)]
#define MESSAGE messages[slot]
#define MESSAGE_LINK LINK(MESSAGE.sender, MESSAGE.address)
#define GRANT_LEFT (RULE(r3_count_from_send) -> MAX(VALIDITY - MESSAGE.age, 0) : VALIDITY)
#define IS_VOTE (MESSAGE.is_granted && GRANT_LEFT > 0 && (MESSAGE.holder != ENDED || !RULE(r4_ignore_late_grants)))

inline clear_message() {
  MESSAGE.kind = EMPTY; MESSAGE.sender = 0; MESSAGE.address = 0; MESSAGE.holder = 0;
  MESSAGE.record = 0; MESSAGE.age = 0; MESSAGE.is_current = false; MESSAGE.is_granted = false
}

/* The servers. */

/* Write a new version of the server's record, which outdates all copies of the old one: `change`. */
inline write(value) {
  records[server] = value;
  for (i : 0 .. AGENTS * SERVERS - 1) {
    /* Without a nonce, all fresh records have the same version. */
    IF(SERVER_AT(i / SERVERS, i % SERVERS) == server,
       links[i].is_current = links[i].saw_fresh && records[server] == FRESH)
  }
  for (i : 0 .. MAX_DELAYED) {
    IF(SERVER_AT(messages[i].sender, messages[i].address) == server, messages[i].is_current = false)
  }
}

/* Execute a request, and turn it into its reply: `carry_out`, `refusal`. */
inline execute() {
  server = SERVER_AT(MESSAGE.sender, MESSAGE.address);
  if
  :: MESSAGE.kind == TAKE && (MESSAGE.is_current || !RULE(r8_take_checks_version)) ||
     MESSAGE.kind == RENEW && (records[server] == MESSAGE.holder || !RULE(r8_renewal_checks_holder)) ->
     printf("server %d grants the request of agent %d\n", server, MESSAGE.sender);
     REACH(fresh_record_is_taken, records[server] == FRESH);
     write(MESSAGE.holder);
     MESSAGE.is_granted = true
  :: MESSAGE.kind == RELEASE && (records[server] == MESSAGE.holder || !RULE(r4_release_checks_holder)) ->
     printf("server %d releases its record\n", server);
     write(RELEASED);
     REMEMBER(failover, has_released = true)
  :: else ->
     printf("server %d only shows its record to agent %d\n", server, MESSAGE.sender);
     MESSAGE.is_granted = !RULE(r8_own_name_is_no_grant) && records[server] == MESSAGE.sender
  fi;
  MESSAGE.kind = REPLY; MESSAGE.record = records[server]; MESSAGE.is_current = true
}

/* Restart a server without its data, or with an older file that has a released record: `freshen`. */
inline lose_data(s) {
  printf("server %d loses its data\n", s);
  server = s;
  write((RULE(r1_compare_process) -> FRESH : RELEASED))
}

/* The agents. */

/* Decide whether the agent leads: `votes`, `JointQuorum.deadline`, `LeaseTenure.leads`. */
inline count_votes() {
  count = 0;
  for (i : 0 .. SERVERS - 1) { count = count + (LINK(agent, i).grant_left > 0) }
#if ALIAS
  IF(RULE(r7_count_by_run_id) && agent == 0 && LINK(0, 0).grant_left && LINK(0, 1).grant_left, count--);
#endif
  leads[agent] = count >= QUORUM || (!RULE(r3_deadline_of_majority) && leads[agent] && count > 0);
  IF(leads[agent], printf("agent %d leads\n", agent))
}

/* A release normally names an ended holder. An agent may send one at any time, since it repeats lost ones. */
#define RELEASES_CURRENT_HOLDER(a, to) \
  (leads[a] -> !RULE(r4_stop_before_release) : !RULE(r4_never_reuse_holder) && !LINK(a, to).grant_left)

/* Send a request: `Elector._send`, `LeaseTenure.due_operation`, `LeaseTenure.take`, `Elector._release`. */
inline send(a, to, request) {
  if
  :: request == OBSERVE -> printf("agent %d sends a read to address %d\n", a, to)
  :: request == TAKE -> printf("agent %d sends a take to address %d\n", a, to)
  :: request == RENEW -> printf("agent %d sends a renewal to address %d\n", a, to)
  :: request == RELEASE -> printf("agent %d sends a release to address %d\n", a, to)
  fi;
  MESSAGE.kind = request; MESSAGE.sender = a; MESSAGE.address = to;
  MESSAGE.holder = (request == RELEASE && !RELEASES_CURRENT_HOLDER(a, to) -> ENDED : a);
  MESSAGE.is_current = request == TAKE && LINK(a, to).is_current
}

/* Start to watch the record of a reply: `ServerLeaseTracker._store_record`, `ServerLeaseTracker.takeable_at`. */
inline watch() {
  if
  :: MESSAGE.record == RELEASED || (MESSAGE.record == FRESH && !RULE(r1_watch_fresh_record)) ->
     MESSAGE_LINK.watched_for = WATCH_TIME
  :: else ->
     IF(RULE(r1_restart_watch), MESSAGE_LINK.watched_for = (RULE(r1_watch_from_receipt) -> 0 : MESSAGE.age))
  fi;
  MESSAGE_LINK.is_current = true;
  MESSAGE_LINK.saw_fresh = !RULE(r8_unique_nonce) && MESSAGE.record == FRESH
}

/* Handle a reply: `Elector._on_reply`, `Elector._count_vote`, `LeaseTenure.grant`. */
inline receive() {
  agent = MESSAGE.sender;
  printf("agent %d receives the reply from address %d\n", agent, MESSAGE.address);
  /* An agent need not watch its own record, since it can give up, release that record and take it. */
  IF(MESSAGE.is_current && !MESSAGE_LINK.is_current && MESSAGE.record != agent, watch());
  if
  :: IS_VOTE ->
     MESSAGE_LINK.grant_left = MAX(MESSAGE_LINK.grant_left, GRANT_LEFT);
     count_votes();
     REACH(delayed_grant_counts, leads[agent] && MESSAGE_LINK.grant_left < VALIDITY && MESSAGE.age > 0)
  :: else
  fi;
  clear_message()
}

/* Lose a request or a reply: `Elector._on_timeout`. */
inline lose_message() {
  printf("the message between agent %d and address %d is lost\n", MESSAGE.sender, MESSAGE.address);
  IF(!RULE(r8_timeout_is_no_grant) && MESSAGE.kind == TAKE,
     agent = MESSAGE.sender; MESSAGE_LINK.grant_left = GRANT_LEFT; count_votes());
  clear_message()
}

/* Stop leading or claiming, after a step-down, an expiry, a failed claim or a crash. The next claim has a
 * new holder: `Elector._yield`, `Elector._expire`, `Elector._abandon_attempt`, `LeaseTenure.enter`. */
inline give_up(a) {
  printf("agent %d gives up its holder\n", a);
  leads[a] = false;
  for (i : 0 .. SERVERS - 1) {
    IF(RULE(r4_discard_grants), LINK(a, i).grant_left = 0);
    IF(RULE(r4_never_reuse_holder) && records[i] == a, records[i] = ENDED)
  }
  for (slot : 0 .. MAX_DELAYED) {
    IF(RULE(r4_never_reuse_holder) && MESSAGE.kind != EMPTY && MESSAGE.holder == a, MESSAGE.holder = ENDED)
  }
}

#define ELAPSED(first, second) (agent == 0 -> first : second)

/* Advance both clocks: `now_ns`. */
inline pass_time(first, second) {
  printf("the clock of agent 0 advances by %d, and that of agent 1 by %d\n", first, second);
  for (agent : 0 .. AGENTS - 1) {
    for (i : agent * SERVERS .. agent * SERVERS + SERVERS - 1) {
      IF(links[i].is_current || links[i].watched_for > 0,
         links[i].watched_for = MIN(links[i].watched_for + ELAPSED(first, second), WATCH_TIME));
      links[i].grant_left = MAX(links[i].grant_left - ELAPSED(first, second), 0)
    }
    for (slot : 0 .. MAX_DELAYED) {
      IF(MESSAGE.kind != EMPTY && MESSAGE.sender == agent,
         MESSAGE.age = MIN(MESSAGE.age + ELAPSED(first, second), LEASE))
    }
    count_votes()
  }
  REMEMBER(handover, has_time_passed = true);
  REMEMBER(lease_is_extended, steps_led++)
}

/* The checks after each step. */

inline check() {
  assert(!(leads[0] && leads[1]));
  REACH(agent_0_leads, leads[0]);
  REACH(agent_1_leads, leads[1]);
  IF(GOAL != nothing && leads[0], has_agent_0_led = true);
  REACH(failover, leads[1] && has_agent_0_led && !has_released);
  REACH(handover, leads[1] && has_agent_0_led && !has_time_passed);
  IF(!leads[0], steps_led = 0);
  REACH(lease_is_extended, steps_led == STEPS_PER_LEASE)
}

/* Reductions. They merge states that have the same future, so that the search can finish. */

/* An outdated watch can only lead to a refused take, which has the effect of a read. */
inline forget_outdated_watches() {
  for (i : 0 .. AGENTS * SERVERS - 1) { IF(!links[i].is_current, links[i].watched_for = 0) }
}

/* Erase the fields of the delayed messages that can no longer have an effect. */
inline forget_unused_fields() {
  for (slot : 0 .. MAX_DELAYED) {
    IF(MESSAGE.kind == REPLY && !IS_VOTE, MESSAGE.is_granted = false; MESSAGE.holder = ENDED);
    IF(MESSAGE.kind == REPLY && !MESSAGE.is_current, MESSAGE.record = 0);
    IF(MESSAGE.holder == ENDED && RULE(r1_watch_from_receipt), MESSAGE.age = 0);
    /* A delayed read has the effect of a later one, and so has a take that will be refused. */
    IF(MESSAGE.kind == OBSERVE || (MESSAGE.kind == TAKE && !MESSAGE.is_current) ||
       (MESSAGE.kind == REPLY && !MESSAGE.is_current && !MESSAGE.is_granted), clear_message())
  }
}

#define LINK_KEY(a, s) ((LINK(a, s).watched_for * 32 + LINK(a, s).grant_left) * 2 + LINK(a, s).is_current)
#define SERVER_KEY(s) ((records[s] * 2048 + LINK_KEY(0, s)) * 2048 + LINK_KEY(1, s))

/* The servers are interchangeable, so their order does not matter. */
inline sort_servers() {
  server = 0;
  do
  :: server < SERVERS - 1 && SERVER_KEY(server) > SERVER_KEY(server + 1) ->
     SWAP(records[server], records[server + 1]);
     for (agent : 0 .. AGENTS - 1) {
       SWAP(LINK(agent, server).watched_for, LINK(agent, server + 1).watched_for);
       SWAP(LINK(agent, server).grant_left, LINK(agent, server + 1).grant_left);
       SWAP(LINK(agent, server).is_current, LINK(agent, server + 1).is_current);
       SWAP(LINK(agent, server).saw_fresh, LINK(agent, server + 1).saw_fresh)
     }
     for (slot : 0 .. MAX_DELAYED) {
       IF(MESSAGE.kind != EMPTY && (MESSAGE.address == server || MESSAGE.address == server + 1),
          MESSAGE.address = 2 * server + 1 - MESSAGE.address)
     }
     server = 0
  :: server < SERVERS - 1 && SERVER_KEY(server) <= SERVER_KEY(server + 1) -> server++
  :: else -> break
  od
}

inline finish_step() {
  check();
  /* Without one of these rules, an outdated watch has an effect. */
  IF(RULE(r1_restart_watch) && RULE(r8_take_checks_version) && RULE(r8_unique_nonce), forget_outdated_watches());
  forget_unused_fields();
#if SORT_SERVERS && !ALIAS
  sort_servers();
#endif
  agent = 0; server = 0; slot = 0; count = 0; i = 0; j = 0
}

/* The steps. Each one is atomic, and the search tries them in every order. */

#define STEP(action) d_step { action; finish_step() }

/* One process for each agent, address and kind of request. */
#define AGENT (_pid / 4 / SERVERS)
#define ADDRESS (_pid / 4 % SERVERS)
#define REQUEST (RELEASE - _pid % 4)  /* Spin tries the last process first, so traces prefer reads */
#define MAY_SEND (REQUEST != TAKE || LINK(AGENT, ADDRESS).watched_for == WATCH_TIME)
#define FREE_SLOT (messages[MAX_DELAYED].kind == EMPTY -> MAX_DELAYED : MAX_DELAYED - 1)
active [AGENTS * SERVERS * 4] proctype requests() {
  do
  :: STEP(MAY_SEND -> send(AGENT, ADDRESS, REQUEST); execute(); receive())
  :: STEP(MAY_SEND && REQUEST != OBSERVE -> send(AGENT, ADDRESS, REQUEST); execute(); lose_message())
#if MAX_DELAYED > 0
  :: STEP(MAY_SEND && FREE_SLOT > 0 && messages[FREE_SLOT].kind == EMPTY ->
          slot = FREE_SLOT; send(AGENT, ADDRESS, REQUEST); IF(REQUEST == OBSERVE, execute()))
#endif
  od
}

#if MAX_DELAYED > 0
#define SLOT (_pid % MAX_DELAYED + 1)
active [MAX_DELAYED] proctype network() {
  do
  :: STEP(messages[SLOT].kind != EMPTY && messages[SLOT].kind != REPLY -> slot = SLOT; execute())
  :: STEP(messages[SLOT].kind == REPLY -> slot = SLOT; receive())
  :: STEP(messages[SLOT].kind != EMPTY -> slot = SLOT; lose_message())
  od
}
#endif

active [SERVERS] proctype servers() {
  do
  :: STEP(lose_data(_pid % SERVERS))
  od
}

active [AGENTS] proctype agents() {
  do
  :: STEP(give_up(_pid % AGENTS))
  od
}

/* One process for each combination of the two rates. */
active [4] proctype clocks() {
  do
  :: STEP(pass_time(SLOW + _pid % 2, SLOW + _pid / 2 % 2))
  od
}
