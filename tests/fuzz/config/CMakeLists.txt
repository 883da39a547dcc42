foreach(name cron_fuzz ignore_fuzz manifest_fuzz units_fuzz config_fuzz zone_fuzz)
  skep_fuzz(${name} SOURCES ${name}.c LINK skep_config skep_manifest_load CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/${name})
endforeach()
