// Package openstack launches machines as servers of one project of an OpenStack cloud, through gophercloud.
//
// Resources are marked with their cluster and machine in searchable fields:
//
//	server            metadata and tags provisionr-cluster, -machine, -pool, -slot; the pool's labels; named SLOT-MACHINE[-ATTEMPT]
//	port              named pv-MACHINE, described as provisionr-cluster=CLUSTER; tagged like the server
//	floating IP       described as provisionr-cluster=CLUSTER provisionr-machine=MACHINE
//	volume            Nova creates it unmarked and deletes it with the server; it gets metadata just before that deletion
//	kept volume       metadata provisionr-cluster, -pool, -slot and -disk (its number); attached when Nova has built the server
//	baked image       named provisionr-baked-MACHINE; properties provisionr-cluster, -image and -baked-from
//	security group    named provisionr-CLUSTER-POOL, described as provisionr-cluster=CLUSTER
//
// Invariants:
//   - Nova has no idempotency token, so a Neutron port serves as a lock. A launch first creates a port with the machine's IP address,
//     which can succeed only once, and only the caller that created the port creates the server. A port without a server is taken over
//     by a conditional update, once no request of an earlier launch can still be in flight. If several servers have one machine's
//     metadata, List reports them all, so that Prune can delete the duplicates.
//   - Provisionr assigns the IP addresses. The network belongs to the project, and the Network's cidr should lie outside the subnet's
//     allocation pools. If a launch has no IP address, the port's MAC address makes it unique instead.
//   - A launch returns NoCapacity, QuotaExceeded or Invalid only if it left no resources behind. A server that Nova could not schedule
//     on a host is deleted again.
//   - A launch that has begun to make changes continues for some seconds after its context is canceled, because requests that were sent
//     cannot be withdrawn.
//   - Repeating a launch attempt whose server was deleted is rejected for as long as Nova remembers the server, at most 24 hours.
//   - A machine is absent only if neither Nova nor Neutron has it. A server that is missing from a list, for example because its cell
//     is down, is found through its port; if that lookup fails, the whole list fails.
//   - Every request waits for the rate limiter, in the HTTP transport. Only a request whose token has expired is retried, once.
//   - Credentials are read on first use, from clouds.yaml and secure.yaml or the OS_ environment variables.
//
// OpenStack gives no advance notice of maintenance or termination, so Instance.Notice is never set. There is no spot capacity.
//
// # Tests
//
// `make test-openstack` runs the conformance suite against a real control plane (keystone, placement, glance, neutron and nova from
// Debian 12's packages, see tools/openstack), as a user who is not an administrator. Nova's fake driver boots nothing, and there is no
// Cinder and no virtual switch, so that run does not cover:
//
//   - The suite's ResolveSpot case: there is no spot capacity to offer.
//   - Pagination of 1,000 machines: the suite lists 60 in pages of 25.
//   - Booting from a volume, and data disks: only unit tests compare the requests with the API reference.
//   - Kept disks and baked images: TestKeptDisks and TestImages run the suite's cases against in-memory fakes.
//   - The guest's view: TestNova in e2e/guests runs the same OpenStack with QEMU and Neutron's bridges, and covers the config drive,
//     the console and security groups. No test sends packets through Neutron's routers or floating IPs.
//
// Lost responses, throttling and server errors are injected in the provider's transport. Exhausted quota and capacity, duplicates and
// leftover resources are real.
package openstack

//test:run ci
