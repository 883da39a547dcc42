/* An orderly stop of the scheduler, up to the moment when its connections can be closed.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_STOPPING_H
#define SCHEDULER_SERVER_STOPPING_H

struct server;

/* Begins the stop. A second call ends the wait for running calls. */
void stopping_begin(struct server *s);
/* Goes on with it, after each tick. True: the connections can be closed. */
bool stopping_step(struct server *s);
/* True after the farewell. A client whose handshake ends later gets no hello, and so sends no call
 * whose outcome it could not learn. */
bool stopping_refuses_clients(const struct server *s);
void stopping_close(struct server *s);

#endif
