// Package hetzner is the provider for Hetzner Cloud. It manages one network zone of one project, through hcloud-go's client and schema
// types. "The reference" in comments is Hetzner's Cloud API reference, and a "server" is a Hetzner virtual machine.
//
// Idempotency. The API has no idempotency tokens, but names are unique in a project. A server's name contains its machine ID, so a
// repeated create request is rejected and the existing server is used. Deleting a server frees its name, after which a delayed create
// request would succeed. Terminate therefore waits until a server is at least [minServerAge] old. Volume names are deterministic too.
//
// Ownership. Servers, volumes and firewalls carry labels for the cluster and the region. Lists select by these labels, and the results
// are checked again locally. Kept volumes, which outlive their machine, have no machine label. Primary IPs are always created together
// with their server, because only then does Hetzner delete them with it. Hetzner does not delete volumes with a server, so Terminate
// deletes the volumes that are not kept, and List reports any that were missed.
//
// Addresses. A machine's address is its address in the private network. Public addresses are not used, because the cluster cannot serve
// their reverse DNS zones and so could not verify their names. The private address is known only once the server has been created, so
// Launch waits for that.
//
// Pagination. Pages are addressed by offset, so a deletion during a listing shifts items to earlier pages. Lists are therefore read
// from the last page to the first: an item may then be seen twice, but is never skipped.
//
// Rate limits. All clients of a project share 3,600 requests an hour. To save requests, the SDK's retries and polling are not used: all
// waiting callers share one poll, and the catalogue is cached. List has its own token bucket, so that launches cannot make it time out.
//
// Firewalls. Hetzner's firewalls filter only the public interface, so rules whose source is a pool or a single private address are left
// out.
package hetzner

//test:run ci
