# The identity is shared by net and pki and needs no OpenSSL.
skep_library(skep_identity SOURCES identity.c LINK skep_common)
skep_library(skep_pki
  SOURCES
    browser_key.c
    file.c
    host_list.c
    https.c
    login_request.c
    pair.c
    pki.c
    sign.c
    token.c
    x509.c
  LINK skep_common skep_identity PkgConfig::openssl)
