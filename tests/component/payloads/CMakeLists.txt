skep_test(payloads_test SOURCES payloads_test.c schedulers.c LINK scheduler_server)
skep_test(payloads_keep_test SOURCES keep_test.c schedulers.c LINK scheduler_server)
