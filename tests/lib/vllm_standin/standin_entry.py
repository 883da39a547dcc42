"""The entry point of a platform plugin for vLLM. It imports nothing, since vLLM calls it while it is still being imported."""


def platform():
    return "standin_platform.StandInPlatform"
