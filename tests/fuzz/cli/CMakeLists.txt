skep_fuzz(cli_answer_fuzz
  SOURCES answer_fuzz.c ${CMAKE_SOURCE_DIR}/cli/common/output.c
  SEEDS answer_seeds.c
  LINK skep_config skep_proto skep_common PkgConfig::jansson
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_answer_fuzz)
skep_fuzz(cli_web_file_fuzz
  SOURCES web_file_fuzz.c ${CMAKE_SOURCE_DIR}/cli/common/web_file.c
  LINK skep_config skep_proto skep_common PkgConfig::jansson
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_web_file_fuzz)
skep_fuzz(cli_provider_answer_fuzz
  SOURCES provider_answer_fuzz.c ${CMAKE_SOURCE_DIR}/cli/pool/provider.c
  LINK skep_proto skep_common PkgConfig::jansson
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_provider_answer_fuzz)
skep_fuzz(cli_recovery_file_fuzz
  SOURCES recovery_file_fuzz.c
  LINK skep_cli
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_recovery_file_fuzz)
skep_fuzz(cli_host_facts_fuzz
  SOURCES host_facts_fuzz.c
  LINK skep_cli
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_host_facts_fuzz)
skep_fuzz(cli_exercise_file_fuzz
  SOURCES exercise_file_fuzz.c
  LINK skep_cli
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_exercise_file_fuzz)
skep_fuzz(cli_gateway_fuzz SOURCES gateway_fuzz.c LINK skep_client CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_gateway_fuzz)
skep_fuzz(invitation_fuzz SOURCES invitation_fuzz.c LINK skep_cli CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/invitation_fuzz)
skep_fuzz(login_redirect_fuzz SOURCES login_redirect_fuzz.c LINK skep_cli CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/login_redirect_fuzz)
skep_fuzz(cli_vuln_fuzz
  SOURCES vuln_fuzz.c
  LINK skep_cli
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_vuln_fuzz)
skep_fuzz(cli_cluster_file_fuzz SOURCES cluster_file_fuzz.c LINK skep_cli CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_cluster_file_fuzz)
skep_fuzz(builder_preamble_fuzz SOURCES builder_preamble_fuzz.c LINK skep_cli CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/builder_preamble_fuzz)
skep_fuzz(model_lock_fuzz SOURCES model_lock_fuzz.c LINK skep_cli CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/model_lock_fuzz)
skep_fuzz(cli_redaction_fuzz
  SOURCES redaction_fuzz.c ${CMAKE_SOURCE_DIR}/cli/support/redaction.c
  LINK skep_common
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/cli_redaction_fuzz)
