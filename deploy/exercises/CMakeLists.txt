# skep looks for these files in share/skep/exercises beside its bin directory, so the build tree gets a link there.
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/share/skep)
file(CREATE_LINK ${CMAKE_CURRENT_SOURCE_DIR} ${CMAKE_BINARY_DIR}/share/skep/exercises SYMBOLIC)
install(DIRECTORY ./ DESTINATION share/skep/exercises FILES_MATCHING PATTERN *.yaml)
