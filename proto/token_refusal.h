/* The reply to a request whose API token is not valid. skep-web answers it with 401. */
#ifndef PROTO_TOKEN_REFUSAL_H
#define PROTO_TOKEN_REFUSAL_H

#include "proto/message.h"

#define TOKEN_REFUSAL_DETAIL "credential"
#define TOKEN_REFUSAL_TEXT "the token is unknown, expired or revoked"

static inline struct message token_refusal(uint64_t request)
{
    return (struct message){
        .type = MESSAGE_REPLY,
        .request = request,
        .reply = {.code = STATUS_DENIED,
                  .message =
                      TOKEN_REFUSAL_TEXT "; see skep token list, or ask for a new invitation",
                  .leader = "",
                  .detail = bytes_of(TOKEN_REFUSAL_DETAIL, sizeof TOKEN_REFUSAL_DETAIL - 1)}};
}

#endif
