//go:build !linux

package firewall

import (
	"errors"

	"github.com/provisionr/provisionr/agent/host"
)

// Only Linux has nftables.

func readKernelTable() (*loaded, error)      { return nil, errors.ErrUnsupported }
func Others(*host.Host, bool) []string       { return nil }
func Counters(*host.Host) ([]Counter, error) { return nil, errors.ErrUnsupported }
