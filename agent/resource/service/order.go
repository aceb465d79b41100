package service

// prerequisites are the kinds of resources that are in place before a service is initialized or started.
func prerequisites() []string {
	return []string{
		"package", "download", "file", "group", "user", "sysctl", "hugepages", "module", "timezone", "locale", "filesystem",
		"network", "firewall", "vpn", "hosts", "resolver", "ntp",
	}
}

// After implements converge.Ordered.
func (s *service) After() []string {
	after := s.appendStartup(prerequisites())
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
