# Debian 12's own kernel, with cgroup v2 alone, whatever this machine runs. Sanitized programs would take too long there.
if(SKEP_SANITIZE)
  return()
endif()
add_test(NAME vm_debian
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/vm.sh --lean 800 bash ${CMAKE_CURRENT_SOURCE_DIR}/inside.sh ${CMAKE_BINARY_DIR})
add_test(NAME vm_systemd
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/vm.sh --lean --systemd 800 bash ${CMAKE_CURRENT_SOURCE_DIR}/service.sh ${CMAKE_BINARY_DIR})
add_test(NAME vm_volumes
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/vm.sh --lean 800 bash ${CMAKE_CURRENT_SOURCE_DIR}/volumes.sh ${CMAKE_BINARY_DIR})
add_test(NAME vm_nfs
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/vm.sh --lean --steady 2400 bash ${CMAKE_CURRENT_SOURCE_DIR}/nfs.sh ${CMAKE_BINARY_DIR})
add_test(NAME vm_memory
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/vm.sh --lean 800 bash ${CMAKE_CURRENT_SOURCE_DIR}/memory.sh ${CMAKE_BINARY_DIR})
add_test(NAME vm_root
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/vm.sh --lean 800 bash ${CMAKE_CURRENT_SOURCE_DIR}/root.sh ${CMAKE_BINARY_DIR})
set_tests_properties(vm_debian vm_systemd vm_root vm_volumes vm_nfs vm_memory PROPERTIES
  TIMEOUT 900
  RUN_SERIAL ON # two processors are what the machine has, emulated
  SKIP_RETURN_CODE 77
  LABELS "vm;sandbox")
set_tests_properties(vm_nfs PROPERTIES TIMEOUT 2500)
add_test(NAME e2e_volume_owners
  COMMAND ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh unshare --mount bash ${CMAKE_CURRENT_SOURCE_DIR}/nfs.sh ${CMAKE_BINARY_DIR} --ramfs)
set_tests_properties(e2e_volume_owners PROPERTIES TIMEOUT 900 SKIP_RETURN_CODE 77 LABELS "integration;e2e;sandbox")
set_tests_properties(vm_memory PROPERTIES ENVIRONMENT SKEP_VM_MEMORY=1200M)
