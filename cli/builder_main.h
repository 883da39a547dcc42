/* skep as the program of a builder (proto/builders.h).
 *
 * Thread: one. */
#ifndef CLI_BUILDER_MAIN_H
#define CLI_BUILDER_MAIN_H

/* Takes the directory from standard input, and deploys it or installs its packages. Returns the
 * exit code. */
int builder_main(int argc, char **argv);

#endif
