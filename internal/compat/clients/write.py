"""Write through a Python gate, and print "written" or the kind of the refusal.

Usage: write.py file|sqlite|redis|s3 LOCATION LOCK TOKEN CONTENT
"""

import sys

from holdfast import Refused, gates


def write(kind: str, location: str, lock: str, token: str, content: str) -> None:
    """Replace the content of the resource at `location`."""
    if kind == "file":
        gates.FileGate(location).write(token, content)
    elif kind == "sqlite":
        statement = ("UPDATE ledger SET content = ?", [content])
        gates.SQLiteGate(location, lock).write(token, statement)
    elif kind == "redis":
        import redis

        cache = redis.Redis.from_url(f"redis://{location}")
        gates.RedisGate(cache, lock).write(token, ["SET", "ledger", content])
    else:
        import boto3  # type: ignore
        from botocore.config import Config

        s3 = boto3.client(
            "s3",
            endpoint_url=f"http://{location}",
            region_name="us-east-1",
            aws_access_key_id="test",
            aws_secret_access_key="test",
            config=Config(proxies={}, defaults_mode="legacy"),
        )
        gates.S3Gate(s3, "bucket", "ledger").write(token, content)


if __name__ == "__main__":
    try:
        write(*sys.argv[1:])
        print("written")
    except Refused as refusal:
        print(refusal.kind)
