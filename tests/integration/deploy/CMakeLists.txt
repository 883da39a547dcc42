find_package(Python3 3.11 REQUIRED COMPONENTS Interpreter)
add_test(NAME install_deps COMMAND ${Python3_EXECUTABLE} -B -m unittest -v install_deps_test WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(install_deps PROPERTIES TIMEOUT 300 LABELS integration)
