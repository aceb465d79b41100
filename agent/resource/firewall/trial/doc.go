// Package trial proves that clients get through to the machine's TCP ports. It makes the proof peer.ports, and changes nothing.
//
// The machine's own connections pass no inbound filter, so others must try. The machine chooses a few witnesses that the firewall's rules
// admit, and the servers pass the request on. Because the machine asks, the ports are tried after each of its changes, by its own rules,
// and only while it listens on them. The number of witnesses does not depend on the size of any pool.
//
// A failed attempt is repeated while the machine watches the packets at its interfaces, outside all of its filters. A port is cut off only
// if the witness's packet arrives and no acceptance leaves. If the packet does not arrive, or the acceptance is lost, the fault lies with
// the witness or the network, and the port is not provable.
//
// A port that was reached before and now admits nobody fails the machine. Any other cut port may always have been so: the proof then fails
// with a warning, and the servers decide whether a change is to blame.
//
// UDP is not tried, because a datagram that a filter drops cannot be told from one that the service ignores.
package trial
