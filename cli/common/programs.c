/* ccache:disable, because older versions miss a change of a file that #embed names. */
#include "cli/common/programs.h"

/* clang-format off */
const char program_apt_step[] = {
#embed "../build/programs/apt_step.sh"
    , 0};
const char program_base_configure[] = {
#embed "../build/programs/base_configure.sh"
    , 0};
const char program_base_fetch[] = {
#embed "../build/programs/base_fetch.sh"
    , 0};
const char program_dockerfile[] = {
#embed "../build/programs/dockerfile.py"
    , 0};
const char program_compile_trees[] = {
#embed "../packages/programs/compile_trees.py"
    , 0};
const char program_git_wrapper[] = {
#embed "../packages/programs/git_wrapper.sh"
    , 0};
const char program_hub_model[] = {
#embed "../packages/programs/hub_model.py"
    , 0};
const char program_pip_settings[] = {
#embed "../packages/programs/pip_settings.py"
    , 0};
const char program_pyproject[] = {
#embed "../packages/programs/pyproject.py"
    , 0};
const char program_run_uv[] = {
#embed "../packages/programs/run_uv.py"
    , 0};
const char program_site_tree[] = {
#embed "../packages/programs/site_tree.py"
    , 0};
const char program_build_tools[] = {
#embed "../remote/programs/build_tools.sh"
    , 0};
const char program_volume_tool[] = {
#embed "../volume/programs/volume_tool.py"
    , 0};
/* clang-format on */
