// Package hadoop verifies that a machine is fit to run Hadoop. Its proofs apply to pools with the hadoop profile.
//
// The proofs of names and clocks work without Hadoop installed. Names matter because a DataNode is refused unless its address has
// exactly one name; Kerberos uses the canonical name; Java queries PTR records directly, bypassing /etc/hosts; and a daemon whose own
// name resolves to loopback is unreachable.
//
// If the manifest sets verify.hadoopConfig, further proofs read the installation's configuration and inspect its daemons. They are the
// only ones that run a program, getent(1).
package hadoop
