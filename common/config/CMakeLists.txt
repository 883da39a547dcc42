# scheduler.yaml, agent.yaml, web.yaml and contexts.yaml.
skep_library(skep_config
  SOURCES
    config_agent.c
    config_backup.c
    config_context.c
    config_directories.c
    config_edit.c
    config_network.c
    config_scheduler.c
    config_table.c
    config_values.c
    config_web.c
    context_yaml.c
  LINK skep_function skep_formats skep_seal skep_common)
