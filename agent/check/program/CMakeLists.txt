# Linked dynamically, because it loads NVIDIA's driver. It has no sanitizers, because it also runs in an image that has only libc.
add_executable(skep-check child.c driver.c main.c steps.c $<TARGET_OBJECTS:probe_runner>)
probe_plain(skep-check)
target_link_libraries(skep-check PRIVATE Threads::Threads ${CMAKE_DL_LIBS})
target_link_options(skep-check PRIVATE LINKER:-z,relro,-z,now)
set_target_properties(skep-check PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${SKEP_RUNNERS_FOLDER})
install(TARGETS skep-check RUNTIME DESTINATION lib/skep/runners)
