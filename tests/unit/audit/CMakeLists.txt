skep_test(audit_verify_test SOURCES verify_test.c ${CMAKE_SOURCE_DIR}/tests/lib/test_pki.c LINK skep_audit PkgConfig::openssl)
skep_test(audit_shelf_test SOURCES shelf_test.c LINK scheduler_server)
skep_test(audit_filter_test SOURCES filter_test.c LINK skep_audit)
