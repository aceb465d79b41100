// Package secrets caches the secrets that the desired state refers to, so the machine can converge without a server.
//
// Each value is stored by name and revision in a file that only root can read. It is fetched on first use and deleted when
// the desired state no longer refers to it. Digests then take its place, so that it stays masked in what programs print. Values
// never appear in errors, logs or diffs.
package secrets
