# Copied at build time, so that a build tree has the folder an agent mounts.
set(files skep_runner.py skep_runner_calls.py skep_runner_parts.py skep_runner_snapshot.py skep_runner_streams.py
  skep_runner_large.py skep_runner_handlers.py skep_runner_values.py skep_runner_web.py skep_runner_asgi.py)
set(copies)
foreach(file ${files})
  add_custom_command(OUTPUT ${SKEP_RUNNERS_FOLDER}/${file}
    COMMAND ${CMAKE_COMMAND} -E make_directory ${SKEP_RUNNERS_FOLDER}
    COMMAND ${CMAKE_COMMAND} -E copy ${CMAKE_CURRENT_SOURCE_DIR}/${file} ${SKEP_RUNNERS_FOLDER}/${file}
    DEPENDS ${file})
  list(APPEND copies ${SKEP_RUNNERS_FOLDER}/${file})
endforeach()
add_custom_target(skep_runner_python ALL DEPENDS ${copies})

install(FILES ${files} DESTINATION lib/skep/runners)

configure_file(sitecustomize.py ${SKEP_RUNNERS_FOLDER}/site/sitecustomize.py COPYONLY)
configure_file(skep_site.py ${SKEP_RUNNERS_FOLDER}/site/skep_site.py COPYONLY)
configure_file(python ${SKEP_RUNNERS_FOLDER}/bin/python COPYONLY)
install(FILES sitecustomize.py skep_site.py DESTINATION lib/skep/runners/site)
install(PROGRAMS python DESTINATION lib/skep/runners/bin)
