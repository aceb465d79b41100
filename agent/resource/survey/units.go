package survey

import (
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
)

// lifetime says when a service runs.
type lifetime int

const (
	// transient is also the lifetime of processes outside the system's services, such as those of a login.
	transient lifetime = iota
	// job runs until its work is done.
	job
	// onDemand starts when its first client comes, by a socket or by D-Bus.
	onDemand
	always
)

// comparedTypes are the types of units that are compared. The names of the others come from devices and paths.
var comparedTypes = []string{".service", ".socket", ".timer", ".path"}

// addUnits describes each unit that is enabled, and each service that runs all the time.
func (s *Surveyor) addUnits(ctx context.Context, items map[string]string) error {
	if err := s.findServices(ctx); err != nil {
		return err
	}
	for _, name := range s.enabledUnits() {
		items["units/"+withoutInstance(name)] = "enabled"
	}
	for name, life := range s.services {
		switch key := "units/" + withoutInstance(name); {
		case life != always:
		case items[key] == "":
			items[key] = "running"
		case items[key] == "enabled":
			items[key] = "enabled and running"
		}
	}
	return nil
}

// enabledUnits returns the units that `systemctl enable` has linked. Asking systemd would make it read every unit file.
func (s *Surveyor) enabledUnits() (names []string) {
	for _, dependency := range []string{"wants", "requires", "upholds"} {
		links, _ := filepath.Glob(filepath.Join(s.host.Root, "/etc/systemd/system/*."+dependency, "*"))
		for _, link := range links {
			// A package that was removed can leave a link to nothing.
			if _, err := os.Stat(link); err == nil && slices.Contains(comparedTypes, path.Ext(link)) {
				names = append(names, path.Base(link))
			}
		}
	}
	return names
}

// findServices updates s.services.
func (s *Surveyor) findServices(ctx context.Context) error {
	services := map[string]lifetime{}
	var appeared []string
	for _, name := range s.host.RunningServices() {
		if life, known := s.services[name]; known {
			services[name] = life
		} else {
			appeared = append(appeared, name)
		}
	}
	if len(appeared) > 0 {
		args := append([]string{"show", "--property=Id,Type,BusName,TriggeredBy,Transient", "--"}, appeared...)
		shown, err := command.Run(ctx, s.host, host.Command{Path: "systemctl", Args: args})
		if err != nil {
			return err
		}
		for block := range strings.SplitSeq(string(shown), "\n\n") {
			properties := map[string]string{}
			for line := range strings.Lines(block) {
				key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
				properties[key] = value
			}
			services[properties["Id"]] = lifetimeOf(properties)
		}
	}
	s.services = services
	return nil
}

// lifetimeOf judges a service by its properties in org.freedesktop.systemd1(5).
func lifetimeOf(properties map[string]string) lifetime {
	switch triggers := properties["TriggeredBy"]; {
	case properties["Type"] == "oneshot", strings.Contains(triggers, ".timer"), strings.Contains(triggers, ".path"):
		return job
	case properties["Transient"] == "yes":
		return transient
	case triggers != "", properties["BusName"] != "":
		return onDemand
	}
	return always
}

// withoutInstance turns worker@3.service into worker@.service, because an instance is often named after the machine or its devices.
func withoutInstance(name string) string {
	if template, _, ok := strings.Cut(name, "@"); ok {
		return template + "@" + path.Ext(name)
	}
	return name
}
