// Package gce is the provider of Google Compute Engine: one region of one project, through the vendor's own client library.
//
// Idempotency. A launch is an instances.insert call. Its request ID is derived from the cluster, the machine ID and the attempt, and
// the instance name from the machine ID. For a repeated request ID, the API returns the first request's operation, even a failed one.
// If the API has forgotten the request ID, it still rejects a duplicate name within a zone. Launch waits for the operation, because
// stock-outs and quota errors appear only there. NoCapacity, QuotaExceeded and Invalid are returned only after a lookup has confirmed
// that the instance does not exist.
//
// instances.bulkInsert is not used. Its instances share their metadata: perInstanceProperties has a host name only
// (discovery document, schema BulkInsertInstanceResourcePerInstanceProperties), and each machine's user-data contains its own
// one-time token.
//
// Ownership. Instances and disks carry our labels, and resources without the cluster's label are never changed or deleted. This is
// checked here, not left to the API's filters. Kept disks, which outlive their machine, have no machine label.
//
// Firewalls. A pool's machines carry the pool's network tag. The firewall rules that target only this tag, including any added by hand,
// form the pool's "group". At priority 1000 there is an allow rule for each source pool, and one for each set of source ranges that share
// the same ports. Two rules at 1001 deny everything else, because a network may come with allow rules such as default-allow-ssh. An
// update does not interrupt traffic that is allowed both before and after it, unless the quota leaves no other way. Rules cannot have
// labels, so their descriptions record the cluster, region and pool.
// Users' rules for other targets or for all instances are left alone, and still apply if they take precedence over the deny rules.
//
// Incomplete listings. A listing fails if it reports an unreachable zone of the region, or any warning other than an empty page. After a
// launch whose outcome is unknown, listings are not trusted, and the instance is looked up by name in every zone.
//
// Every call waits for the limiter in a RoundTripper that wraps the credentials. Only the wait for an operation is retried.
//
// The endpoint may be another server that implements only part of the API. Each fallback is logged once: operations are polled if
// waiting is unsupported, zones are listed one by one without aggregated lists, firewall rules are recreated if they cannot be patched,
// and image families are looked up in the image list; the region, its quotas and disk types are not checked if the server does not
// report them. Labels are checked here rather than trusting filters. If request ids are ignored, names still prevent duplicate
// launches, but a late launch may recreate a terminated machine.
package gce

//test:run ci
