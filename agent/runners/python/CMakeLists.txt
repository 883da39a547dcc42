# Copied at build time, so that a build tree has the folder an agent mounts.
# `clients` is a link to clients/python. Servers have that directory on PYTHONPATH.
file(GLOB modules CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
  clients/skep/_caller/*.py clients/skep/_client/*.py clients/skep/_runner/*.py)
# For calls with arrays. The rest of skep/app comes with an application's code.
foreach(part arrays format kinds plain reader writer)
  list(APPEND modules clients/skep/app/value_${part}.py)
endforeach()
set(files skep_runner.py snapshot/sitecustomize.py clients/skep/__init__.py ${modules})
set(copies)
foreach(file ${files})
  add_custom_command(OUTPUT ${SKEP_RUNNERS_FOLDER}/${file}
    COMMAND ${CMAKE_COMMAND} -E copy ${CMAKE_CURRENT_SOURCE_DIR}/${file} ${SKEP_RUNNERS_FOLDER}/${file}
    DEPENDS ${file})
  list(APPEND copies ${SKEP_RUNNERS_FOLDER}/${file})
  get_filename_component(directory ${file} DIRECTORY)
  install(FILES ${file} DESTINATION lib/skep/runners/${directory})
endforeach()
add_custom_target(skep_runner_python ALL DEPENDS ${copies})

configure_file(sitecustomize.py ${SKEP_RUNNERS_FOLDER}/site/sitecustomize.py COPYONLY)
configure_file(skep_site.py ${SKEP_RUNNERS_FOLDER}/site/skep_site.py COPYONLY)
configure_file(python ${SKEP_RUNNERS_FOLDER}/bin/python COPYONLY)
install(FILES sitecustomize.py skep_site.py DESTINATION lib/skep/runners/site)
install(PROGRAMS python DESTINATION lib/skep/runners/bin)
