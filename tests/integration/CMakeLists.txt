add_subdirectory(compat)
add_subdirectory(bad_input)
add_subdirectory(e2e)
add_subdirectory(clients)
