foreach(name unpack oci map accounts drain tool_output)
  skep_test(image_${name}_test SOURCES ${name}_test.c LINK skep_image)
endforeach()
target_link_libraries(image_unpack_test PRIVATE PkgConfig::libarchive) # makes archives, with functions of its own choice
target_link_options(image_unpack_test PRIVATE LINKER:--wrap=readdir)
skep_test(image_naming_test SOURCES naming_test.c LINK skep_image agent_artifact)
