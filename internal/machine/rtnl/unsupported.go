//go:build !linux

package rtnl

import "errors"

// The netlink library has routing rules and this error only on Linux.

var errDumpInterrupted error

func Rules(...int) ([]Rule, error) { return nil, errors.ErrUnsupported }
func AddRule(Rule) error           { return errors.ErrUnsupported }
func DeleteRule(Rule) error        { return errors.ErrUnsupported }
func HasExit(Exit) (bool, error)   { return false, errors.ErrUnsupported }
func SetExit(Exit) error           { return errors.ErrUnsupported }
