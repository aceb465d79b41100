// Package identity manages the machine's private key, certificate and trusted roots.
//
// The key is generated on the machine and saved before its first use, so a Join whose response was lost is retried with the
// same key. The one-time join token comes from the bootstrap file that cloud-init wrote, and is removed from that file once
// a certificate is saved. The certificate, roots and endpoints are also saved before they are used.
//
// Certificate verification does not depend on a correct clock. Join pins the authority's key and ignores validity periods.
// Every server response carries the server's time, from which the agent derives its clock offset. Later handshakes accept a
// certificate that is valid by the machine's clock, by that clock plus the offset, or by the last server time advanced by
// the monotonic clock. This covers both a clock that is wrong and one that has since been corrected.
package identity
