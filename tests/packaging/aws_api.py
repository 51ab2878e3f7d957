"""A mock of the AWS APIs that examples/aws calls, for the real `aws` command. It listens on loopback only.

    python tests/packaging/aws_api.py PORT DIRECTORY

DIRECTORY has `bucket/`, the parameter `password`, the instance's `state`, and a file in `hooks/` for each
waiting lifecycle hook. Requests to SNS and Auto Scaling are appended to `requests.jsonl` there.
The mock checks the credentials and the region, but not the signature.
Source: the API references of S3, Systems Manager, SNS and EC2 Auto Scaling.
"""

import json
import re
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

CREDENTIALS = {
    "Code": "Success",
    "AccessKeyId": "mock-key",
    "SecretAccessKey": "mock-secret",
    "Token": "mock-token",
    "Expiration": "2099-01-01T00:00:00Z",
}
REGION, BUCKET, GROUP, PARAMETER = "eu-west-1", "my-bucket", "my-group", "/leader/password"
TOPIC = f"arn:aws:sns:{REGION}:111122223333:my-alerts"
CIPHERTEXT = "c3RpbGwgZW5jcnlwdGVk"
"""What a SecureString parameter returns without decryption."""
SETUP_ACTIONS = ("PutLifecycleHook", "StartInstanceRefresh", "CreateUser")
"""The README's commands, which have no effect here."""


class ApiError(Exception):
    """An error response. The argument is its code."""


def require(condition: object, code: str) -> None:
    """Fail the request unless the condition holds."""
    if not condition:
        raise ApiError(code)


class AwsApi(BaseHTTPRequestHandler):
    """The handler for all services."""

    directory = Path()

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        is_json = "X-Amz-Target" in self.headers
        try:
            self._authenticate()
            if self.command != "POST":
                self._get_object()
            elif is_json:
                self._get_parameter(json.loads(body))
            else:
                self._query(dict(parse_qsl(body)))
        except ApiError as error:
            xml = f"<ErrorResponse><Error><Code>{error}</Code></Error></ErrorResponse>"
            self._respond(
                (json.dumps({"__type": str(error)}) if is_json else xml).encode(), HTTPStatus.BAD_REQUEST
            )

    do_HEAD = do_POST = do_GET  # noqa: N815 - the names are those of http.server

    def _authenticate(self) -> None:
        scope = rf"Credential={CREDENTIALS['AccessKeyId']}/\d+/{REGION}/"
        require(re.search(scope, self.headers.get("Authorization", "")), "InvalidClientTokenId")
        require(self.headers["X-Amz-Security-Token"] == CREDENTIALS["Token"], "InvalidClientTokenId")

    def _get_object(self) -> None:
        files = {f"/{BUCKET}/{file.name}": file for file in (self.directory / "bucket").iterdir()}
        require(self.path in files, "NoSuchKey")
        content = files[self.path].read_bytes()
        # `aws` downloads a large object in parts.
        if part := re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", "")):
            self._respond(
                content[int(part[1]) : int(part[2] or len(content)) + 1], HTTPStatus.PARTIAL_CONTENT
            )
        else:
            self._respond(content)

    def _get_parameter(self, request: dict) -> None:
        require(self.headers["X-Amz-Target"] == "AmazonSSM.GetParameter", "UnknownOperationException")
        require(request["Name"] == PARAMETER, "ParameterNotFound")
        value = (self.directory / "password").read_text() if request.get("WithDecryption") else CIPHERTEXT
        parameter = {"Name": PARAMETER, "Type": "SecureString", "Value": value, "Version": 1}
        self._respond(json.dumps({"Parameter": parameter}).encode())

    def _query(self, request: dict[str, str]) -> None:
        with (self.directory / "requests.jsonl").open("a") as log:
            log.write(json.dumps(request) + "\n")
        action, result = request["Action"], ""
        if action == "Publish":
            require(request["TopicArn"] == TOPIC, "NotFound")
            require(re.fullmatch("[ -~]{1,99}", request["Subject"]), "InvalidParameter")
        elif action == "DescribeAutoScalingInstances":
            member = (
                f"<member><LifecycleState>{(self.directory / 'state').read_text()}</LifecycleState></member>"
            )
            is_known = request["InstanceIds.member.1"] == self._instance_id()
            result = f"<AutoScalingInstances>{member if is_known else ''}</AutoScalingInstances>"
        elif action == "CompleteLifecycleAction":
            hook = self.directory / "hooks" / request["LifecycleHookName"]
            is_known = (request["AutoScalingGroupName"], request["InstanceId"]) == (
                GROUP,
                self._instance_id(),
            )
            require(is_known and hook.exists(), "ValidationError")
            hook.unlink()
        else:
            require(action in SETUP_ACTIONS, "InvalidAction")
        self._respond(
            f"<{action}Response><{action}Result>{result}</{action}Result></{action}Response>".encode()
        )

    def _instance_id(self) -> str:
        return (self.directory / "metadata/instance-id").read_text()

    def _respond(self, body: bytes, status: HTTPStatus = HTTPStatus.OK) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


if __name__ == "__main__":
    AwsApi.directory = Path(sys.argv[2])
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), AwsApi).serve_forever()
