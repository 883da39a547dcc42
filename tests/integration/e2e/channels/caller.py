"""Evaluates the expression in its argument, and prints the value or all of the exception."""

import sys
import traceback

import leaky_service  # noqa: F401; its App allows pickles in this process
import skep


def function(name, namespace=None):
    return skep.Function.from_name("leaky", name, environment_name=namespace)


def model(namespace=None):
    return skep.Cls.from_name("leaky", "Model", environment_name=namespace)()


def by_id(call):
    return skep.FunctionCall.from_id(call.object_id)


def sandbox(secret):
    return skep.Sandbox.create(
        image=skep.Image.from_dockerfile("Dockerfile"),
        secrets=[skep.Secret.from_dict({"KEY": secret})],
        block_network=True,
        manifest={"isolation": "cell"},
    )


def saved_files(secret):
    """Returns the variable of an attached sandbox, and the files of its save."""
    box = sandbox(secret)
    again = skep.Sandbox.from_id(box.object_id)
    assert again.exec("sh", "-c", f"[ $KEY = {secret} ] && echo kept >/.skep-sandbox").wait() == 0
    skep.attach(box.object_id).save("draft")
    box.terminate()
    with skep.function("tiny").sandbox(saved="draft") as copy:
        return copy.run("find / -xdev -type f -size -9 | xargs cat").stdout


try:
    print(eval(sys.argv[1]))
except Exception as error:
    print(repr(error), vars(error), *traceback.format_exception(error))
