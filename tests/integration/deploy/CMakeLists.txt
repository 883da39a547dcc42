add_test(NAME install_deps COMMAND ${Python3_EXECUTABLE} -B -m unittest -v install_deps_test WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(install_deps PROPERTIES TIMEOUT 300 LABELS integration)
add_test(NAME release_files COMMAND ${Python3_EXECUTABLE} -B -m unittest -v release_files_test WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(release_files PROPERTIES TIMEOUT 300 LABELS integration)
# Packages are made only of builds without sanitizers.
if(NOT SKEP_SANITIZE)
  add_test(NAME sbom COMMAND ${Python3_EXECUTABLE} -B -m unittest -v sbom_test WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
  set_tests_properties(sbom PROPERTIES TIMEOUT 600 LABELS integration ENVIRONMENT SKEP_BUILD=${CMAKE_BINARY_DIR})
endif()
