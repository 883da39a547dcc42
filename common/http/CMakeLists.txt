pkg_check_modules(libnghttp2 REQUIRED IMPORTED_TARGET libnghttp2)

# Debian 13 has llhttp as a library. Debian 12 has only its sources, in a package that depends on Node.js: they are compiled from
# a folder in which that package is unpacked, or from the system where it is installed.
set(SKEP_LLHTTP "/var/cache/skep-llhttp" CACHE PATH "Folder with an unpacked node-llhttp, for a system without libllhttp")
pkg_check_modules(libllhttp QUIET libllhttp)
if(libllhttp_FOUND)
  # By name, not by path: the static skep-server-runner needs the archive.
  add_library(llhttp INTERFACE)
  target_include_directories(llhttp SYSTEM INTERFACE ${libllhttp_INCLUDE_DIRS})
  target_link_libraries(llhttp INTERFACE -lllhttp)
else()
  find_path(llhttp_share llhttp/llhttp.c PATHS ${SKEP_LLHTTP}/usr/share /usr/share NO_DEFAULT_PATH NO_CACHE)
  if(NOT llhttp_share)
    message(FATAL_ERROR "no libllhttp, and no sources of it in ${SKEP_LLHTTP}/usr: run deploy/install-deps.sh, or give -DSKEP_LLHTTP=FOLDER")
  endif()
  add_library(llhttp STATIC ${llhttp_share}/llhttp/api.c ${llhttp_share}/llhttp/http.c ${llhttp_share}/llhttp/llhttp.c)
  target_include_directories(llhttp SYSTEM PUBLIC ${llhttp_share}/include/llhttp)
  target_compile_definitions(llhttp PUBLIC LLHTTP_STRICT_MODE=1)
  target_link_libraries(llhttp PRIVATE project_options)
endif()

skep_library(skep_http_response
  SOURCES header.c header_tokens.c response.c
  LINK skep_common llhttp)

skep_library(skep_http_certificate SOURCES certificate.c LINK skep_common PkgConfig::openssl)

# HTTP/1.1 on plain bytes. It needs no loop and no TLS, so a static program can link it.
skep_library(skep_http_session
  SOURCES exchange.c h1.c item_format.c session.c target.c upload.c words.c
  LINK skep_http_response skep_common llhttp)
target_include_directories(skep_http_session SYSTEM PUBLIC ${libuv_INCLUDE_DIRS})

skep_library(skep_http
  SOURCES
    conn.c
    h2.c
    server.c
  LINK skep_http_session skep_http_certificate skep_http_response skep_common skep_net PkgConfig::libuv PkgConfig::openssl PkgConfig::libnghttp2 llhttp)
