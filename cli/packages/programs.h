/* The texts of the Python programs in cli/packages/programs, for `python3 -c`. They are written in
 * Python because its libraries parse requirements, markers and TOML.
 *
 * Thread: any; constants. */
#ifndef CLI_PACKAGES_PROGRAMS_H
#define CLI_PACKAGES_PROGRAMS_H

extern const char program_pyproject[], program_run_pip[], program_site_tree[];

#endif
