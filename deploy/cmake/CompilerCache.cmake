# Compilations go through ccache where it is installed, and what another clone on this machine has compiled counts, too. The
# user's configuration of ccache holds for all else. -D SKEP_CCACHE=OFF switches it off; a launcher that the user gave stays.
option(SKEP_CCACHE "Compile through ccache where it is installed" ON)
find_program(CCACHE_PROGRAM ccache)
mark_as_advanced(CCACHE_PROGRAM)
if(SKEP_CCACHE AND CCACHE_PROGRAM AND NOT CMAKE_C_COMPILER_LAUNCHER)
  # Depend mode: what is not in the cache costs no second run of the preprocessor, which is half of a small file's time.
  set(CMAKE_C_COMPILER_LAUNCHER env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_DEPEND=1 ${CCACHE_PROGRAM})
endif()
