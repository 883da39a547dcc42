/* The texts of the scripts in the CLI's directories named `programs`. Most of them are
 * written in Python because its libraries parse requirements, markers and TOML.
 *
 * Thread: any; constants. */
#ifndef CLI_COMMON_PROGRAMS_H
#define CLI_COMMON_PROGRAMS_H

extern const char program_hub_model[], program_pyproject[], program_pip_settings[],
    program_run_uv[], program_site_tree[], program_volume_tool[];
extern const char program_compile_trees[], program_dockerfile[], program_git_wrapper[];
extern const char program_apt_step[], program_base_configure[], program_base_fetch[];
extern const char program_build_tools[];

#endif
