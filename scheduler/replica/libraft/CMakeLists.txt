# libraft, from the source that deploy/fetch-libraft.sh pins, with the patches of this directory. See README.md.
set(SKEP_LIBRAFT_SOURCE "" CACHE STRING "Absolute path or URL of libraft's source archive; empty: from apt's mirror of Debian")
find_program(PATCH_PROGRAM patch REQUIRED)
mark_as_advanced(PATCH_PROGRAM)

set(fetch ${CMAKE_SOURCE_DIR}/deploy/fetch-libraft.sh)
set(top ${CMAKE_BINARY_DIR}/libraft) # deploy/debian/sbom.py knows the library by this directory.
file(GLOB patches CONFIGURE_DEPENDS *.patch)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${fetch} ${patches})

set(given "$ENV{SKEP_LIBRAFT_SOURCE}")
if(SKEP_LIBRAFT_SOURCE)
  set(given "${SKEP_LIBRAFT_SOURCE}")
endif()
execute_process(COMMAND ${CMAKE_COMMAND} -E env "SKEP_LIBRAFT_SOURCE=${given}" ${fetch} ${top}
  OUTPUT_VARIABLE archive OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)

# The stamp is written last, so a failed or interrupted attempt starts again from the archive.
set(stamp "")
foreach(input ${archive} ${patches})
  file(SHA256 ${input} digest)
  string(APPEND stamp ${digest} "\n")
endforeach()
set(old_stamp "")
if(EXISTS ${top}/source/stamp)
  file(READ ${top}/source/stamp old_stamp)
endif()
if(NOT stamp STREQUAL old_stamp)
  file(REMOVE_RECURSE ${top}/source ${top}/unpacked)
  file(ARCHIVE_EXTRACT INPUT ${archive} DESTINATION ${top}/unpacked TOUCH)
  file(GLOB unpacked ${top}/unpacked/*)
  file(RENAME ${unpacked} ${top}/source)
  file(REMOVE_RECURSE ${top}/unpacked)
  foreach(patch ${patches})
    execute_process(COMMAND ${PATCH_PROGRAM} --force --silent --fuzz=0 --strip=1 --input=${patch}
      WORKING_DIRECTORY ${top}/source COMMAND_ERROR_IS_FATAL ANY)
  endforeach()
  file(WRITE ${top}/source/stamp ${stamp})
endif()

# Skep has its own transport and simulator, and never compresses Raft snapshots, so it needs no liblz4 either.
file(GLOB sources ${top}/source/src/*.c)
list(FILTER sources EXCLUDE REGEX "/(fixture|uv_ip|uv_tcp[a-z_]*)\\.c$")
if(SKEP_SANITIZE MATCHES "thread")
  list(APPEND sources ${CMAKE_SOURCE_DIR}/tests/lib/tsan_close.c)
endif()
add_library(raft STATIC ${sources})
target_include_directories(raft SYSTEM INTERFACE ${top}/source/include)
target_compile_definitions(raft PRIVATE HAVE_LINUX_AIO_ABI_H=1)
target_compile_options(raft PRIVATE $<IF:$<CONFIG:Release>,-DNDEBUG,-UNDEBUG> -fno-strict-aliasing)
target_link_libraries(raft PUBLIC PkgConfig::libuv PRIVATE project_options)
