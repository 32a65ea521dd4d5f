"""One user cannot take the ids and the idempotency keys of another."""

import pytest


@pytest.fixture
def team_node(start_first, settings):
    return start_first("one", **settings | {"jwt_write": "team/"})


def test_each_user_has_their_own_ids_of_edits(team_node, issuer):
    first, second, third = (f"3f9a61c2-77d0-8b14-8e05-00000000000{last}" for last in "123")
    patch = {"at": 0, "collection": "maps", "key": "team/k", "op": "patch"}
    count = {"at": 0, "collection": "counters", "key": "team/n", "op": "increment"}
    for user, status in [("eve", "applied"), ("ann", "applied"), ("ann", "already_there")]:
        for edit in [
            patch | {"id": first, "patch": {user: 1}},
            patch | {"id": second, "follows": first, "patch": {user: 2}},
            count | {"id": third},
        ]:
            team_node.token = issuer.token(user)
            response = team_node.call("POST", "/v1/merge", {"now": 0, "edits": [edit]})
            [result] = response.json()["results"]
            assert (result["id"], result["status"]) == (edit["id"], status)
    assert team_node.call("GET", "/v1/maps/team%2Fk").json() == {"eve": 2, "ann": 2}
    assert team_node.call("GET", "/v1/conflicts?collection=maps").json()["items"] == []


def test_each_user_has_their_own_idempotency_keys(team_node, issuer):
    path = "/v1/topics/team/messages"
    for user in ["eve", "ann", "ann"]:
        team_node.token = issuer.token(user)
        team_node.call("POST", path, {"author": user, "body": user}, {"Idempotency-Key": "1"})
    assert [item["body"] for item in team_node.call("GET", path).json()["items"]] == ["eve", "ann"]
