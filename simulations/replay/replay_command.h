/* `skep-sim replay`: its options, files and output.
 *
 * Thread: the main one. */
#ifndef SIMULATIONS_REPLAY_REPLAY_COMMAND_H
#define SIMULATIONS_REPLAY_REPLAY_COMMAND_H

/* argv[0] is the command's name. Returns the exit code. 0: every want= is met; 1: one is missed;
 * 2: wrong usage, or a file cannot be read or written. */
int replay_command(int argc, const char **argv);

#endif
