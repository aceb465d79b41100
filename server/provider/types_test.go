package provider

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestPickTypes(t *testing.T) {
	all := []MachineType{
		{Name: "large", CPUs: 8, MemoryMiB: 8192, Architecture: "amd64", Cost: 8},
		{Name: "small", CPUs: 1, MemoryMiB: 1024, Architecture: "amd64", Cost: 1},
		{Name: "gpu", CPUs: 4, MemoryMiB: 4096, Architecture: "amd64", Cost: 2, Special: true},
		{Name: "medium", CPUs: 4, MemoryMiB: 4096, Architecture: "amd64", Cost: 4},
		{Name: "old", CPUs: 4, MemoryMiB: 4096, Architecture: "amd64", Cost: 3, Unfit: "it cannot boot the image"},
		{Name: "arm", CPUs: 4, MemoryMiB: 4096, Architecture: "arm64", Cost: 1},
	}
	for _, c := range []struct {
		hardware *provisionrv1.Hardware
		want     string // the picked names, or the beginning of the error
	}{
		{nil, "small medium large"},
		{&provisionrv1.Hardware{Cpus: 2}, "medium large"},
		{&provisionrv1.Hardware{Architecture: "arm64"}, "arm"},
		{&provisionrv1.Hardware{Types: []string{"gpu", "small"}}, "gpu small"},
		{&provisionrv1.Hardware{Types: []string{"smal"}}, `there is no machine type "smal"; nearest: small`},
		{&provisionrv1.Hardware{Types: []string{"old"}}, "machine type old is not suitable: it cannot boot the image"},
		{&provisionrv1.Hardware{Cpus: 9}, "no general machine type for amd64 has 9 processors and suits the pool"},
	} {
		picked, err := PickTypes(all, c.hardware)
		var got []string
		for _, p := range picked {
			got = append(got, p.Name)
		}
		ok := strings.Join(got, " ") == c.want
		if err != nil {
			ok = strings.HasPrefix(err.Error(), c.want)
		}
		if !ok {
			t.Errorf("PickTypes(%v) = %v, %v; want %s", c.hardware, got, err, c.want)
		}
	}
}
