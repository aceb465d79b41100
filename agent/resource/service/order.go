package service

import (
	"slices"
)

// After implements converge.Ordered.
func (s *service) After() []string {
	after := s.appendStartup(slices.Clone(s.prerequisites))
	// systemd starts no timer or path whose service is missing, and no socket whose service is already running.
	switch base, ending := splitName(s.want.Name); ending {
	case "timer", "path":
		after = append(after, "service/"+base+".service")
	case "socket": // A connection would start the service.
		for _, other := range s.peers.services {
			if other.want.Name == base+".service" {
				after = other.appendStartup(after)
			}
		}
	case "service":
		after = append(after, "service/"+base+".socket")
	}
	if of := templateOf(s.want.Name); of != "" {
		after = append(after, "service/"+of)
	}
	return after
}
