# What is built in deploy/debian-tree.sh runs on the host, which may lack Debian's libraries. So the programs are linked as in the release archive.
if(NOT EXISTS /etc/skep-debian-tree)
  if(SKEP_IN_DEBIAN_TREE)
    message(FATAL_ERROR "${CMAKE_BINARY_DIR} was configured in deploy/debian-tree.sh: put that script before your command, or remove the directory")
  endif()
  return()
endif()
set(SKEP_IN_DEBIAN_TREE ON CACHE INTERNAL "")
set(SKEP_PROGRAM_LINKER ${Python3_EXECUTABLE} -I ${CMAKE_SOURCE_DIR}/deploy/static_link.py)

# Debian has no static build of these. Some distributions lack libselinux, which mkfs.erofs loads.
set(copies ${CMAKE_BINARY_DIR}/lib/skep)
if(NOT EXISTS ${copies}/mkfs.erofs)
  file(MAKE_DIRECTORY ${copies})
  foreach(library libmnl.so.0 libselinux.so.1 libpcre2-8.so.0 liblz4.so.1)
    file(COPY_FILE ${CMAKE_SYSROOT}/usr/lib/${CMAKE_LIBRARY_ARCHITECTURE}/${library} ${copies}/${library})
  endforeach()
  execute_process(COMMAND patchelf --force-rpath --set-rpath $ORIGIN --output ${copies}/mkfs.new ${CMAKE_SYSROOT}/usr/bin/mkfs.erofs
    COMMAND_ERROR_IS_FATAL ANY)
  file(CHMOD ${copies}/mkfs.new PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE GROUP_READ GROUP_EXECUTE WORLD_READ WORLD_EXECUTE)
  file(RENAME ${copies}/mkfs.new ${copies}/mkfs.erofs)
endif()
