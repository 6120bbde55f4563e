"""Usage: python dynamodb.py PAGE, where PAGE is a file with the page's code."""

import json
import logging
import os
import runpy
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import boto3
from botocore.exceptions import ClientError
from moto.moto_server.werkzeug_app import create_backend_app
from werkzeug.serving import make_server


def start_moto() -> None:
    os.environ.update(
        AWS_ACCESS_KEY_ID="dummy",
        AWS_SECRET_ACCESS_KEY="dummy",
        AWS_DEFAULT_REGION="us-east-1",
        AWS_EC2_METADATA_DISABLED="true",
    )
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    # With one thread, each request is atomic, as it is in DynamoDB.
    server = make_server("127.0.0.1", 0, create_backend_app("dynamodb"))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    endpoint = f"http://127.0.0.1:{server.server_port}"
    os.environ["AWS_ENDPOINT_URL_DYNAMODB"] = endpoint
    dynamodb = boto3.client("dynamodb")
    assert dynamodb.meta.endpoint_url == endpoint
    for table in ("accounts", "marks", "entries"):
        dynamodb.create_table(
            TableName=table,
            KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
        )


def new_token(lock: str) -> Any:
    with page.client.lock(lock) as grant:
        return grant.token


def read(table: str, key: str) -> Any:
    return page.dynamodb.Table(table).get_item(Key={"id": key}).get("Item")


def add_one(account: dict[str, Any], token: object) -> None:
    account["balance"] = account.get("balance", 0) + 1
    page.dynamodb.Table("accounts").put_item(Item=account, **page.fenced(token))


def increment(key: str, token: object) -> bool:
    try:
        add_one(page.claim("accounts", key, token), token)
    except page.dynamodb.meta.client.exceptions.ConditionalCheckFailedException:
        return False
    return True


class Recipes(unittest.TestCase):
    def test_examples_wrote_their_items(self) -> None:
        self.assertEqual(read("accounts", "1")["balance"], 10)
        self.assertTrue(read("entries", "debit") and read("entries", "credit"))

    def test_claims_follow_the_shared_vectors(self) -> None:
        vectors = json.loads(Path("../conformance/testdata/stamps.json").read_text())
        for vector in vectors["claims"]:
            key = vector["name"]
            page.claim("accounts", key, vector["stored"])
            self.assertEqual(increment(key, vector["offered"]), vector["admitted"], key)

    def test_older_holder_cannot_write_after_its_successor_has_read(self) -> None:
        older = new_token("paused")
        account = page.claim("accounts", "paused", older)
        page.claim("accounts", "paused", new_token("paused"))
        with self.assertRaisesRegex(ClientError, "ConditionalCheckFailedException"):
            add_one(account, older)
        self.assertNotIn("balance", read("accounts", "paused"))

    def test_overlapping_holders_lose_no_increment(self) -> None:
        tokens = [new_token("counter") for _ in range(20)]
        with ThreadPoolExecutor(3) as pool:
            results = list(pool.map(lambda token: increment("counter", token), tokens))
        self.assertTrue(results[-1], "the newest holder was refused")
        self.assertEqual(read("accounts", "counter")["balance"], sum(results))

    def test_concurrent_first_claims_succeed(self) -> None:
        tokens = [new_token("first")] * 2
        with ThreadPoolExecutor(2) as pool:
            one, other = pool.map(lambda t: page.claim("accounts", "first", t), tokens)
        self.assertEqual(one, other)

    def test_delayed_transaction_cannot_commit_after_arming(self) -> None:
        put = {"Put": {"TableName": "entries", "Item": {"id": "late"}}}
        with page.client.lock("ledger", arm=[page.Mark()]) as grant:
            older = grant.token
        with page.client.lock("ledger", arm=[page.Mark()]):
            with self.assertRaises(ClientError) as caught:
                page.transact(older, [put])
        reason = caught.exception.response["CancellationReasons"][0]
        self.assertEqual(reason["Code"], "ConditionalCheckFailed")
        self.assertIsNone(read("entries", "late"))


if __name__ == "__main__":
    start_moto()
    page = SimpleNamespace(**runpy.run_path(sys.argv.pop()))
    unittest.main()
