//go:build !linux

package network

import "errors"

// Bridges and tap devices are made with netlink, which only Linux has.

func checkOverlap(Network, string) error              { return errors.ErrUnsupported }
func ensureBridge(Network, string, string, int) error { return errors.ErrUnsupported }
func RemoveLink(string) error                         { return errors.ErrUnsupported }
func removeLinks(string) error                        { return errors.ErrUnsupported }
func (*Manager) AddTap(string, Network) error         { return errors.ErrUnsupported }
