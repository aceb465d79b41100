package rtnl

import "github.com/vishvananda/netlink"

var errDumpInterrupted = netlink.ErrDumpInterrupted
