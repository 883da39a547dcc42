# The providers of node pools. They are copied beside the programs, where skep dev looks for the local provider.
set(copies)
foreach(provider ec2 local)
  set(copy ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}/skep-provider-${provider})
  add_custom_command(OUTPUT ${copy}
    COMMAND ${CMAKE_COMMAND} -E copy ${CMAKE_CURRENT_SOURCE_DIR}/${provider}.py ${copy}
    DEPENDS ${provider}.py VERBATIM)
  list(APPEND copies ${copy})
endforeach()
add_custom_target(skep_providers ALL DEPENDS ${copies})
add_dependencies(skep skep_providers)
install(PROGRAMS ${copies} DESTINATION ${CMAKE_INSTALL_BINDIR})
