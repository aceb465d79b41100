"""Manages a pool with a client generated from the OpenAPI document alone."""

import os

from provisionr_api_client import AuthenticatedClient, models
from provisionr_api_client.api.manifest import apply
from provisionr_api_client.api.pool import get_pool, list_pools, scale_pool


def main() -> None:
    client = AuthenticatedClient(os.environ["API_URL"], token=os.environ["API_TOKEN"])

    debian = models.OperatingSystemInput(distribution="debian", release="12")
    pool = models.PoolInput(
        metadata=models.MetadataInput(name="py"),
        spec=models.PoolSpecInput(size=1, os=debian),
    )
    body = models.ApplyBody(objects=[models.ObjectInput(pool=pool)])
    applied = apply.sync(client=client, body=body, idempotency_key="first")
    assert isinstance(applied, models.ApplyResponse), applied
    assert applied.changes[0].action == "create", applied

    etag = get_pool.sync_detailed("py", client=client).headers["ETag"]
    three = models.ScalePoolBody(size=3)
    scaled = scale_pool.sync("py", client=client, body=three, if_match=etag)
    assert isinstance(scaled, models.WriteResponse), scaled
    again = scale_pool.sync("py", client=client, body=three, if_match=etag)
    assert isinstance(again, models.Problem), again
    assert again.kind == models.ProblemKind.STALE, again

    listed = list_pools.sync(client=client, field_selector="spec.size=3")
    assert isinstance(listed, models.ListPoolsResponse), listed
    assert [p.to_dict()["metadata"]["name"] for p in listed.pools] == ["py"], listed


if __name__ == "__main__":
    main()
