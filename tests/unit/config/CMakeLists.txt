foreach(name units config config_edit ignore package chunks chunks_encrypted zone_file)
  skep_test(unit_${name} SOURCES test_${name}.c LINK skep_config skep_store LABELS unit)
endforeach()
skep_test(unit_join_config SOURCES test_join_config.c LINK skep_join skep_store LABELS unit)
