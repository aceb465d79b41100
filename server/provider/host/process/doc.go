// Package process identifies a local process by pid, start time and boot id, which stay unambiguous across server and host restarts.
package process
