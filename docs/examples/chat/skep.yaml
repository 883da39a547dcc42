# Deploy the function `llama` of docs/guides/model-servers.md first.
name: chat
runtime: python
handler: app.py:app
packages: {python: [fastapi, openai]}
web: {}
calls: [llama]
env: {OPENAI_BASE_URL: $SKEP_URL_LLAMA/v1, OPENAI_API_KEY: unused}
