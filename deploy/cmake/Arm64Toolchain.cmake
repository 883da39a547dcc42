# The toolchain of the preset arm64: a cross build against the files of deploy/install-deps.sh --arm64.
set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR aarch64)
set(CMAKE_LIBRARY_ARCHITECTURE aarch64-linux-gnu)
set(CMAKE_C_COMPILER_TARGET aarch64-linux-gnu)
# GNU's tools, as in a native build. With clang, CMake would prefer LLVM's where they are installed.
foreach(tool ar nm objcopy ranlib strip)
  string(TOUPPER ${tool} name)
  find_program(CMAKE_${name} aarch64-linux-gnu-${tool} NO_CMAKE_FIND_ROOT_PATH REQUIRED)
endforeach()
find_program(CMAKE_LINKER aarch64-linux-gnu-ld NO_CMAKE_FIND_ROOT_PATH REQUIRED)
set(CMAKE_SYSROOT /var/cache/skep-arm64/root CACHE PATH "Debian's files for arm64; deploy/debian/sbom.py reads this setting")
set(SKEP_WHEELS /var/cache/skep-arm64/wheels CACHE PATH "Directory with the wheels of deploy/wheels.txt for arm64")
if(NOT EXISTS ${CMAKE_SYSROOT})
  message(FATAL_ERROR "${CMAKE_SYSROOT} does not exist: run deploy/install-deps.sh --arm64")
endif()

# The build runs some of its own programs, such as the generator of the seccomp filter.
set(CMAKE_CROSSCOMPILING_EMULATOR qemu-aarch64 -L ${CMAKE_SYSROOT})

set(CMAKE_FIND_ROOT_PATH_MODE_PROGRAM NEVER)
set(CMAKE_FIND_ROOT_PATH_MODE_PACKAGE ONLY)
set(ENV{PKG_CONFIG_SYSROOT_DIR} ${CMAKE_SYSROOT})
set(ENV{PKG_CONFIG_LIBDIR} ${CMAKE_SYSROOT}/usr/lib/aarch64-linux-gnu/pkgconfig:${CMAKE_SYSROOT}/usr/share/pkgconfig)
