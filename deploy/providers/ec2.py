#!/usr/bin/python3 -I
"""A node pool provider for Amazon EC2. It runs the `aws` program, which finds its credentials as usual.

It reads one request from standard input and writes one answer; docs/operate/pool-providers.md has the contract.
The pool's options describe an instance:

  launch_template=NAME   a launch template, by name or ID, optionally with :VERSION; the other options override it
  image=ami-...          required without a launch template
  type=m7i.xlarge        required without a launch template
  subnet=ID
  security_groups=ID,ID
  spot=yes
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
from typing import Any

Json = dict[str, Any]

NAME = re.compile(r"[a-z0-9][a-z0-9._-]{0,62}")
OPTIONS = ("launch_template", "image", "type", "subnet", "security_groups", "spot")
# An instance that is shutting down or terminated is gone: it costs nothing and cannot come back.
STATES = {"pending": "booting", "running": "running", "stopping": "stopped", "stopped": "stopped"}
# A repeated `add` has the same client token but another join token in its user data.
STARTED_BEFORE = ("IdempotentParameterMismatch", "IdempotentInstanceTerminated")
# From EC2's error code to the contract's error: the first pattern that matches decides. Any other code is `internal`.
ERRORS = (
    (r"RequestLimitExceeded|.*Throttl.*|IncorrectInstanceState|InvalidInstanceID\.NotFound", "busy"),
    (r".*LimitExceeded|MaxSpotInstanceCountExceeded", "quota"),
    (r"Insufficient.*|UnfulfillableCapacity|SpotMaxPriceTooLow", "capacity"),
    (r"UnauthorizedOperation|AccessDenied.*|AuthFailure|OptInRequired|Blocked|OperationNotPermitted", "denied"),
    (r"Invalid.*|Missing.*|Unsupported.*|VPCIdNotSpecified", "invalid"),
)
MESSAGE_CHARACTERS_MAX = 200


class Refusal(Exception):
    """An answer with "ok": false. `code` is EC2's error code, if EC2 answered."""

    def __init__(self, error: str, message: str, code: str = "") -> None:
        super().__init__(message)
        self.error, self.code = error, code


def refusal_of(stderr: str) -> Refusal:
    """Translates what a failed `aws` has printed."""
    text = " ".join(stderr.split())
    match = re.search(r"An error occurred \(([\w.]+)\) when calling the \w+ operation(?: \([^)]*\))?: (.*)", text)
    if not match:
        return Refusal("internal", f"aws: {text}"[:MESSAGE_CHARACTERS_MAX])
    error = next((error for pattern, error in ERRORS if re.fullmatch(pattern, match[1])), "internal")
    return Refusal(error, f"{match[1]}: {match[2]}"[:MESSAGE_CHARACTERS_MAX], match[1])


class Ec2:
    def __init__(self, program: str, arguments: list[str]) -> None:
        self.program, self.arguments = program, arguments

    def call(self, operation: str, parameters: Json) -> Json:
        """The parameters go through a file in memory. As arguments, they would show the join token to every user of the host,
        and `aws` would replace a value that begins with file:// by that file's content."""
        with open(os.memfd_create("parameters"), "w", encoding="utf-8") as f:
            json.dump(parameters, f)
            f.flush()
            command = [self.program, *self.arguments, "--output", "json", "ec2", operation, "--cli-input-json", f"file:///dev/fd/{f.fileno()}"]
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8", errors="replace",
                                  pass_fds=[f.fileno()], env={**os.environ, "AWS_PAGER": ""}, check=False)
        if done.returncode != 0:
            raise refusal_of(done.stderr)
        try:
            return dict(json.loads(done.stdout))
        except (TypeError, ValueError):
            raise Refusal("internal", f"aws ec2 {operation} printed no JSON object") from None

    def instances(self, tags: dict[str, str]) -> list[Json]:
        filters = [{"Name": f"tag:{key}", "Values": [value]} for key, value in tags.items()]
        filters.append({"Name": "instance-state-name", "Values": list(STATES)})
        reservations = self.call("describe-instances", {"Filters": filters})["Reservations"]
        return [instance for reservation in reservations for instance in reservation["Instances"] if instance["State"]["Name"] in STATES]


def tags_of(request: Json) -> dict[str, str]:
    keys = ("cluster", "pool") if request["do"] == "list" else ("cluster", "pool", "machine")
    for key in keys:
        # In a filter, * and ? are wildcards.
        if not isinstance(request.get(key), str) or not NAME.fullmatch(request[key]):
            raise Refusal("invalid", f'"{key}" is missing or is not a name')
    return {f"skep:{key}": request[key] for key in keys}


def parameters_of(options: dict[str, str]) -> Json:
    """The parameters of RunInstances that the pool's options set."""
    for key in options:
        if key not in OPTIONS:
            raise Refusal("invalid", f"unknown option {key!r}; the EC2 provider has {', '.join(OPTIONS)}")
    if "launch_template" not in options and not ("image" in options and "type" in options):
        raise Refusal("invalid", "the pool needs the options image and type, or launch_template")
    if options.get("spot", "no") not in ("yes", "no"):
        raise Refusal("invalid", f"option spot: {options['spot']!r} is not yes or no")
    parameters: Json = {name: options[key] for key, name in (("image", "ImageId"), ("type", "InstanceType"), ("subnet", "SubnetId")) if key in options}
    if "launch_template" in options:
        template, _, version = options["launch_template"].partition(":")
        key = "LaunchTemplateId" if re.fullmatch(r"lt-[0-9a-f]+", template) else "LaunchTemplateName"
        parameters["LaunchTemplate"] = {key: template, "Version": version or "$Default"}
    if "security_groups" in options:
        parameters["SecurityGroupIds"] = options["security_groups"].split(",")
    if options.get("spot") == "yes":
        parameters["InstanceMarketOptions"] = {"MarketType": "spot"}
    return parameters


def add(ec2: Ec2, request: Json) -> Json:
    """The search finds an instance of an earlier `add`. The client token covers the time in which EC2 does not list it yet."""
    tags, user_data = tags_of(request), request["user_data"]
    parameters = parameters_of(request.get("options", {}))
    if found := ec2.instances(tags):
        return {"ok": True, "id": found[0]["InstanceId"]}
    all_tags = [{"Key": key, "Value": value} for key, value in {**tags, "Name": request["machine"]}.items()]
    parameters |= {
        "MinCount": 1,
        "MaxCount": 1,
        "ClientToken": hashlib.sha256("/".join(tags.values()).encode()).hexdigest(),
        "UserData": user_data,
        "TagSpecifications": [{"ResourceType": kind, "Tags": all_tags} for kind in ("instance", "volume")],
        # The metadata service, which serves the user data, then answers only the host itself.
        "MetadataOptions": {"HttpTokens": "required", "HttpPutResponseHopLimit": 1},
    }
    try:
        return {"ok": True, "id": ec2.call("run-instances", parameters)["Instances"][0]["InstanceId"]}
    except Refusal as refusal:
        if refusal.code in STARTED_BEFORE:
            return {"ok": True}
        raise


def remove(ec2: Ec2, request: Json) -> Json:
    if found := ec2.instances(tags_of(request)):
        ec2.call("terminate-instances", {"InstanceIds": [instance["InstanceId"] for instance in found]})
    return {"ok": True}


def list_machines(ec2: Ec2, request: Json) -> Json:
    machines = []
    for instance in ec2.instances(tags_of(request)):
        name = next((tag["Value"] for tag in instance["Tags"] if tag["Key"] == "skep:machine"), "")
        if NAME.fullmatch(name):
            machines.append({"machine": name, "id": instance["InstanceId"], "state": STATES[instance["State"]["Name"]],
                             "message": instance.get("StateReason", {}).get("Message", "")[:MESSAGE_CHARACTERS_MAX]})
        else:
            print(f"{instance['InstanceId']} has the pool's tags but no valid tag skep:machine; it is left alone", file=sys.stderr)
    return {"ok": True, "machines": machines}


def answer_to(ec2: Ec2, text: bytes) -> Json:
    operations = {"add": add, "remove": remove, "list": list_machines}
    try:
        request = json.loads(text)
        if not isinstance(request, dict) or request.get("do") not in operations:
            raise Refusal("invalid", 'the request must be a JSON object whose "do" is add, remove or list')
        return operations[request["do"]](ec2, request)
    except Refusal as refusal:
        return {"ok": False, "error": refusal.error, "message": str(refusal)}
    except (TypeError, ValueError) as error:
        return {"ok": False, "error": "invalid", "message": f"malformed request: {error!r}"}
    except KeyError as error:
        return {"ok": False, "error": "internal", "message": f"the request or EC2's response has no field {error}"}
    except OSError as error:
        return {"ok": False, "error": "internal", "message": f"cannot run {ec2.program}: {error.strerror}; Debian's package is awscli"}


def main() -> None:
    parser = argparse.ArgumentParser(prog="skep-provider-ec2", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    # These are no pool options: after a change of the region, the pool's instances would run on unseen.
    parser.add_argument("--region", help="default: the region that aws is configured with")
    parser.add_argument("--profile", help="a profile of aws")
    parser.add_argument("--endpoint-url", metavar="URL", help="another endpoint than the region's")
    parser.add_argument("--aws", default="aws", metavar="PROGRAM", help="default: aws on the PATH")
    args = parser.parse_args()
    given = {"--region": args.region, "--profile": args.profile, "--endpoint-url": args.endpoint_url}
    ec2 = Ec2(args.aws, [word for option, value in given.items() if value is not None for word in (option, value)])
    print(json.dumps(answer_to(ec2, sys.stdin.buffer.read())))


if __name__ == "__main__":
    main()
