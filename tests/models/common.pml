/* The switches and macros of all models. */

mtype = { nothing };

/* -DWITHOUT=name removes a rule. */
#ifndef WITHOUT
#define WITHOUT nothing
#endif
#define RULE(name) (WITHOUT != name)

/* -DGOAL=name makes the search stop at a goal, by reporting it as a failed assertion. */
#ifndef GOAL
#define GOAL nothing
#endif
bit is_goal_reached;
#define REACH(name, condition) IF(GOAL == name && (condition), is_goal_reached = true; assert(!is_goal_reached))
#define REMEMBER(name, action) IF(GOAL == name, action)

/* Sorting the servers shortens a search. But it renumbers them after each step, which obscures a trace. */
#ifndef SORT_SERVERS
#define SORT_SERVERS 1
#endif

#define IF(condition, action) if :: condition -> action :: else fi
#define MIN(x, y) ((x) < (y) -> (x) : (y))
#define MAX(x, y) ((x) > (y) -> (x) : (y))
#define SWAP(x, y) j = x; x = y; y = j
