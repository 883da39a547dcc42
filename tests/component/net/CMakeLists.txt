add_library(net_fixture STATIC net_fixture.c ${CMAKE_SOURCE_DIR}/tests/lib/test_pki.c)
target_link_libraries(net_fixture
  PUBLIC project_options skep_net
  PRIVATE project_warnings PkgConfig::cmocka)

skep_test(link_test SOURCES link_test.c LINK net_fixture)
skep_test(link_fault_test SOURCES fault_test.c LINK net_fixture)
skep_test(link_lane_test SOURCES lane_test.c LINK net_fixture)
skep_test(link_frame_test SOURCES frame_test.c LINK skep_net)
skep_test(link_fair_queue_test SOURCES fair_queue_test.c LINK agent_link)
skep_test(link_parts_test SOURCES parts_test.c LINK skep_net)
skep_test(link_tls_test SOURCES tls_conn_test.c LINK net_fixture)
skep_test(link_dial_test SOURCES dial_test.c LINK net_fixture)
skep_test(upstream_test SOURCES upstream_test.c LINK scheduler_web_upstream net_fixture)
