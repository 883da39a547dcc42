skep_test(injector_test SOURCES injector_test.c LINK skep_injector skep_config PkgConfig::libuv)
