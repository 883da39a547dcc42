# The leader's side of OpenID Connect: requests to the identity provider, and its ID tokens.
skep_library(scheduler_sso
  SOURCES
    id_token.c
    idp.c
  LINK scheduler_state scheduler_backup skep_common PkgConfig::cjose PkgConfig::jansson)
