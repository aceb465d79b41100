// Package proxy configures the network's HTTP proxy for the package manager and, optionally, for services and logins.
//
// apt gets it from a file in apt.conf.d, dnf 4 and 5 from an option in dnf.conf. With proxy_environment, services get it
// from systemd's DefaultEnvironment, and logins from /etc/environment.d and /etc/profile.d. Settings that are no longer
// desired are removed. Running services keep the environment they started with.
package proxy
