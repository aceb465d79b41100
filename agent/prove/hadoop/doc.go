// Package hadoop has the proofs of the hadoop profile.
//
// Those of names and clocks need no Hadoop on the machine. A DataNode is refused unless its address has exactly one name; Kerberos
// uses the canonical name; Java queries PTR records directly, bypassing /etc/hosts; and a daemon whose own name resolves to loopback
// is unreachable.
//
// With verify.hadoopConfig, others read the installation's configuration and inspect its daemons. Only these run a program: getent(1).
package hadoop
