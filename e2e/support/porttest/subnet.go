package porttest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
)

// A Subnet is the first three bytes of a /24, such as "10.214.7".
type Subnet string

// ReserveSubnet returns a subnet of 10.214.0.0/16 in which the host has no address.
func ReserveSubnet(t testing.TB) Subnet {
	t.Helper()
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range rand.Perm(254) {
		s := Subnet(fmt.Sprint("10.214.", i+1))
		used := slices.ContainsFunc(addresses, func(a net.Addr) bool { return strings.HasPrefix(a.String(), string(s)+".") })
		if !used && lock(t, "subnet-"+string(s)) {
			return s
		}
	}
	t.Fatal("no subnet of 10.214.0.0/16 is free")
	return ""
}

// CIDR returns the subnet as a prefix.
func (s Subnet) CIDR() string { return s.Address(0) + "/24" }

// Gateway returns its first address.
func (s Subnet) Gateway() string { return s.Address(1) }

// Address returns its nth address.
func (s Subnet) Address(n int) string { return fmt.Sprint(s, ".", n) }

// Fill replaces the word SUBNET in a text, as in "SUBNET.0/24".
func (s Subnet) Fill(text string) string { return strings.ReplaceAll(text, "SUBNET", string(s)) }
