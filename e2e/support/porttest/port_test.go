package porttest

import "testing"

func TestNothingIsReservedTwice(t *testing.T) {
	seen := map[any]bool{}
	for range 60 {
		port := Reserve(t, 1, 1000)
		for _, reserved := range []any{port, port + 1, port + 1000, ReserveSubnet(t)} {
			if seen[reserved] {
				t.Fatalf("%v is reserved twice", reserved)
			}
			seen[reserved] = true
		}
	}
}
