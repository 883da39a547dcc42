set(corpus ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus)
skep_library(fuzz_archives
  SOURCES archive_maker.c unpacked.c
  LINK fuzz_folder skep_image skep_function_files PkgConfig::libarchive)
foreach(name image_made_fuzz image_unpack_fuzz package_made_fuzz package_unpack_fuzz)
  skep_fuzz(${name} SOURCES ${name}.c LINK fuzz_archives CORPUS ${corpus}/${name})
endforeach()
skep_fuzz(image_layout_fuzz
  SOURCES image_layout_fuzz.c
  SEEDS image_layout_seeds.c
  LINK fuzz_archives
  CORPUS ${corpus}/image_layout_fuzz)
# The target must find no mkfs.erofs, and a build in the Debian tree has that program in ../lib/skep.
set_target_properties(image_layout_fuzz PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/fuzz/apart)
skep_fuzz(accounts_fuzz SOURCES accounts_fuzz.c LINK skep_image CORPUS ${corpus}/accounts_fuzz)
skep_fuzz(oci_fuzz SOURCES oci_fuzz.c LINK skep_image CORPUS ${corpus}/oci_fuzz)
skep_fuzz(image_map_fuzz SOURCES image_map_fuzz.c LINK skep_digest CORPUS ${corpus}/image_map_fuzz)
