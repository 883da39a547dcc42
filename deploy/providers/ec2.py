#!/usr/bin/python3 -I
"""A node pool provider for Amazon EC2. It runs the `aws` program, which finds its credentials as usual.

It reads one request from standard input and writes one answer; docs/operate/pool-providers.md has the contract.
The pool's options describe an instance:

  launch_template=NAME   a launch template, by name or ID, optionally with :VERSION; the other options override it
  image=ami-...          required without a launch template
  type=m7i.xlarge,...    required without a launch template; several types must have the same size
  subnet=ID,...          each type is tried in each subnet, in this order, until one has capacity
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
    # These may pass by the next request, for which aws fetches credentials again.
    (r"RequestExpired|ExpiredToken.*|RequestTimeTooSkewed|RequestInTheFuture|InvalidSignatureException", "internal"),
    (r".*LimitExceeded|MaxSpotInstanceCountExceeded", "quota"),
    (r"Insufficient.*|UnfulfillableCapacity|SpotMaxPriceTooLow|ReservationCapacityExceeded", "capacity"),
    (r"UnauthorizedOperation|AccessDenied.*|OptInRequired|PendingVerification|Blocked|OperationNotPermitted", "denied"),
    # Wrong credentials and a wrong clock give the same codes.
    (r"AuthFailure.*|SignatureDoesNotMatch|InvalidClientTokenId|InvalidIdentityToken|MissingAuthenticationToken", "denied"),
    (r"Invalid.*|Missing.*|Unsupported.*|VPCIdNotSpecified", "invalid"),
)
MESSAGE_CHARACTERS_MAX = 200
CHOICES_MAX = 12  # A refusal takes seconds, and the runner ends a provider after two minutes.
LISTED_WITHIN_S = 60  # EC2 lists a new instance late.


class Refusal(Exception):
    """An answer with "ok": false. `code` is EC2's error code, if EC2 answered."""

    def __init__(self, error: str, message: str, code: str = "") -> None:
        super().__init__(message)
        self.error, self.code = error, code
        self.retry_after_s = 0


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


def list_of(options: dict[str, str], key: str) -> list[str]:
    values = options[key].replace(",", " ").split()
    if not values:
        raise Refusal("invalid", f"option {key} is empty")
    return list(dict.fromkeys(values))


def choices_of(options: dict[str, str]) -> list[dict[str, str]]:
    """Each type in each subnet, as parameters of RunInstances, in the order of preference."""
    choices: list[dict[str, str]] = [{}]
    for key, name in (("type", "InstanceType"), ("subnet", "SubnetId")):
        if key in options:
            choices = [{**choice, name: value} for choice in choices for value in list_of(options, key)]
    if len(choices) > CHOICES_MAX:
        raise Refusal("invalid", f"the options type and subnet give {len(choices)} combinations; at most {CHOICES_MAX} are allowed")
    return choices


def parameters_of(options: dict[str, str]) -> Json:
    """The parameters of RunInstances that the pool's options set, except for those of choices_of."""
    for key in options:
        if key not in OPTIONS:
            raise Refusal("invalid", f"unknown option {key!r}; the EC2 provider has {', '.join(OPTIONS)}")
    if "launch_template" not in options and not ("image" in options and "type" in options):
        raise Refusal("invalid", "the pool needs the options image and type, or launch_template")
    if options.get("spot", "no") not in ("yes", "no"):
        raise Refusal("invalid", f"option spot: {options['spot']!r} is not yes or no")
    parameters: Json = {"ImageId": options["image"]} if "image" in options else {}
    if "launch_template" in options:
        template, _, version = options["launch_template"].partition(":")
        key = "LaunchTemplateId" if re.fullmatch(r"lt-[0-9a-f]+", template) else "LaunchTemplateName"
        parameters["LaunchTemplate"] = {key: template, "Version": version or "$Default"}
    if "security_groups" in options:
        parameters["SecurityGroupIds"] = list_of(options, "security_groups")
    if options.get("spot") == "yes":
        parameters["InstanceMarketOptions"] = {"MarketType": "spot"}
    return parameters


def start(ec2: Ec2, parameters: Json, choices: list[dict[str, str]], name: str) -> Json:
    """Returns the instance of the first choice that EC2 grants. Only a refusal that proves that nothing has started leads to the next choice."""
    refusals: list[Refusal] = []
    over_quota = set()
    for choice in choices:
        if choice.get("InstanceType") in over_quota:  # A quota holds for the whole region.
            continue
        # EC2 refuses a token that comes again with another type, and does not compare the tokens of different zones.
        token = hashlib.sha256("/".join([name, *choice.values()]).encode()).hexdigest()
        try:
            return dict(ec2.call("run-instances", {**parameters, **choice, "ClientToken": token})["Instances"][0])
        except Refusal as refusal:
            if refusal.error == "internal" and len(choices) > 1:
                # An instance may have started. A repetition must find it, or could start another with an earlier choice.
                refusal.retry_after_s = LISTED_WITHIN_S
            if refusal.error == "quota":
                over_quota.add(choice.get("InstanceType"))
            elif refusal.error != "capacity" and refusal.code != "Unsupported":  # The zone does not offer the type.
                raise
            print(f"{name}:", *choice.values(), refusal, file=sys.stderr)
            refusals.append(refusal)
    # The options are invalid only if no choice can ever succeed.
    raise min(refusals, key=lambda each: ("quota", "capacity", "invalid").index(each.error))


def keep_oldest(ec2: Ec2, tags: dict[str, str], started: Json) -> Json:
    """A concurrent `add` may have succeeded with another choice. The younger instance ends before it has booted."""
    try:
        instances = {instance["InstanceId"]: instance for instance in (started, *ec2.instances(tags))}
        oldest = min(instances.values(), key=lambda instance: (instance.get("LaunchTime", ""), instance["InstanceId"]))
        if oldest["InstanceId"] != started["InstanceId"]:
            ec2.call("terminate-instances", {"InstanceIds": [started["InstanceId"]]})
        return oldest
    except Refusal as refusal:  # The `add` has succeeded, and the leader replaces a machine that exists twice.
        print(f"{started['InstanceId']} may not be the only instance of its name: {refusal}", file=sys.stderr)
        return started


def add(ec2: Ec2, request: Json) -> Json:
    """The search finds an instance of an earlier `add`. The client tokens cover the time in which EC2 does not list it yet."""
    tags, user_data, options = tags_of(request), request["user_data"], request.get("options", {})
    parameters, choices = parameters_of(options), choices_of(options)
    if found := ec2.instances(tags):
        return {"ok": True, "id": found[0]["InstanceId"]}
    all_tags = [{"Key": key, "Value": value} for key, value in {**tags, "Name": request["machine"]}.items()]
    parameters |= {
        "MinCount": 1,
        "MaxCount": 1,
        "UserData": user_data,
        "TagSpecifications": [{"ResourceType": kind, "Tags": all_tags} for kind in ("instance", "volume")],
        # The metadata service, which serves the user data, then answers only the host itself.
        "MetadataOptions": {"HttpTokens": "required", "HttpPutResponseHopLimit": 1},
    }
    try:
        instance = start(ec2, parameters, choices, "/".join(tags.values()))
    except Refusal as refusal:
        if refusal.code in STARTED_BEFORE:
            return {"ok": True}
        raise
    if len(choices) > 1:
        instance = keep_oldest(ec2, tags, instance)
    return {"ok": True, "id": instance["InstanceId"]}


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
        wait = {"retry_after_s": refusal.retry_after_s} if refusal.retry_after_s else {}
        return {"ok": False, "error": refusal.error, "message": str(refusal), **wait}
    except (AttributeError, TypeError, ValueError) as error:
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
