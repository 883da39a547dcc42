skep_program(skep
  SOURCES
    api_token.c
    backup_file.c
    client.c
    client_load.c
    completion.c
    dev.c
    dev_config.c
    dev_context.c
    dev_folder.c
    dev_process.c
    dev_users.c
    dev_walls.c
    dev_web.c
    health.c
    lines.c
    main.c
    manual.c
    numbers.c
    output.c
    printed.c
    progress.c
    renewal.c
    session.c
    standard_output.c
    start_wait.c
    survey.c
    syntax.c
    syntax_rows.c
    verb_access.c
    verb_audit.c
    verb_backup.c
    verb_bench.c
    verb_ca.c
    verb_call.c
    verb_cluster.c
    verb_dashboard.c
    verb_dead.c
    verb_deploy.c
    verb_drain.c
    verb_image.c
    verb_isolation.c
    verb_key.c
    verb_logs.c
    verb_recover.c
    verb_restore.c
    verb_result.c
    verb_retention.c
    verb_run.c
    verb_secret.c
    verb_snapshot.c
    verb_spawn.c
    verb_token.c
    verbs.c
    web_file.c
  LINK skep_image skep_audit skep_backup scheduler_core skep_net skep_proto skep_pki skep_seal skep_config skep_common PkgConfig::libuv PkgConfig::popt
    PkgConfig::jansson)

# Man pages, and what shells complete its words by, come from the program's own tables of verbs and options.
include(GNUInstallDirs)
set(words ${CMAKE_CURRENT_BINARY_DIR}/words)
add_custom_command(OUTPUT ${words}/man1/skep.1 ${words}/skep ${words}/_skep ${words}/skep.fish
  COMMAND ${CMAKE_COMMAND} -E rm -rf ${words}
  COMMAND ${CMAKE_COMMAND} -E make_directory ${words}/man1
  COMMAND skep manual ${words}/man1
  COMMAND skep completion bash > ${words}/skep
  COMMAND skep completion zsh > ${words}/_skep
  COMMAND skep completion fish > ${words}/skep.fish
  DEPENDS skep VERBATIM)
add_custom_target(skep_words ALL DEPENDS ${words}/man1/skep.1)
install(DIRECTORY ${words}/man1 DESTINATION ${CMAKE_INSTALL_MANDIR})
install(FILES ${words}/skep DESTINATION share/bash-completion/completions)
install(FILES ${words}/_skep DESTINATION share/zsh/site-functions)
install(FILES ${words}/skep.fish DESTINATION share/fish/vendor_completions.d)
