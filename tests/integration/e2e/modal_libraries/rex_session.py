"""A session of SWE-ReX, whose server runs in a sandbox behind a tunnel. The argument is a Dockerfile."""

import asyncio
import sys

from swerex.deployment.modal import ModalDeployment
from swerex.runtime.abstract import BashAction, Command, CreateBashSessionRequest, ReadFileRequest, WriteFileRequest


async def main():
    deployment = ModalDeployment(image=sys.argv[1], install_pipx=False, startup_timeout=1800)
    await deployment.start()
    runtime, sandbox = deployment.runtime, deployment.sandbox
    try:
        await runtime.write_file(WriteFileRequest(path="/tmp/word", content="honey"))
        await runtime.create_session(CreateBashSessionRequest(startup_timeout=60))
        await runtime.run_in_session(BashAction(command="WORD=$(cat /tmp/word)", timeout=60))
        kept = await runtime.run_in_session(BashAction(command="echo $WORD | tee /tmp/copy", timeout=60))
        copy = await runtime.read_file(ReadFileRequest(path="/tmp/copy"))
        failed = await runtime.execute(Command(command=["sh", "-c", "exit 3"]))
        print("results:", kept.output.strip(), copy.content.strip(), failed.exit_code)
        await deployment.stop()
    finally:
        await sandbox.terminate.aio()  # `stop` leaves a running sandbox to its timeout.


asyncio.run(main())
