package poolview

import (
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// places divides a pool's machines among its places. The first gets the rest, so that the usual pool is not counted again.
func places(s *state.Snapshot, p *provisionrv1.Pool, machines uint32) (out []*provisionrv1.PoolPlace) {
	for i, at := range s.Places(p) {
		out = append(out, &provisionrv1.PoolPlace{Provider: at.Provider, Network: at.Network})
		if i == 0 {
			continue
		}
		for range s.MachinesIn(p.GetMetadata().GetName(), at) {
			out[i].Machines++
		}
		machines -= out[i].Machines
	}
	out[0].Machines = machines
	return out
}

// newerImages describes the images that are newer than a pool's pinned ones.
func newerImages(s *state.Snapshot, p *provisionrv1.Pool) (lines []string) {
	for _, name := range spec.Providers(p.GetSpec()) {
		i := state.StoredImage(p, s.SelectorOf(name, spec.At(p.GetSpec(), name)))
		if i < 0 || p.GetImages()[i].GetNewerId() == "" {
			continue
		}
		line := state.NewerImage(p.GetMetadata().GetName(), p.GetImages()[i])
		if len(p.GetSpec().GetProviders()) > 1 {
			line = name + ": " + line
		}
		lines = append(lines, line)
	}
	return lines
}
