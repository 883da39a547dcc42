/* Ctrl-C, Ctrl-\ and Ctrl-Z under gVisor, whose terminals pass these keys to the reader. Only a
 * member of a session may ask for its foreground process group. So a helper process in the session
 * copies the input to the terminal, and turns these keys into signals.
 *
 * Thread: the runner's only thread. */
#ifndef AGENT_RUNNERS_EXEC_KEYBOARD_H
#define AGENT_RUNNERS_EXEC_KEYBOARD_H

/* Tries a new terminal, and leaves it as it was. */
bool keyboard_is_needed(int master, int slave);
/* Called by the leader of the terminal's session. The helper is not its child, and ends with
 * `input`. */
void keyboard_start(int input, int master, int slave);

#endif
