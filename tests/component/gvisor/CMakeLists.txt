foreach(test gvisor_test gvisor_root_test gvisor_step_test)
  skep_test(${test} SOURCES ${test}.c LINK cell_harness LABELS component sandbox)
  target_compile_definitions(${test}
    PRIVATE
      GVISOR_PROGRAM="$<TARGET_FILE:skep-gvisor>"
      GVISOR_RUNNERS="${CMAKE_BINARY_DIR}/runners")
  add_dependencies(${test} skep-gvisor skep-gvisor-launcher)
endforeach()
