skep_test(runner_frames_test SOURCES runner_frames_test.c LINK skep_runner_protocol LABELS runners)
skep_test(runner_args_test SOURCES runner_args_test.c LINK agent_runners LABELS runners)
skep_test(runner_copier_test SOURCES copier_test.c LINK agent_runners_steps LABELS runners)
skep_test(runner_command_failure_test SOURCES command_failure_test.c LINK agent_runners_failure LABELS runners)
