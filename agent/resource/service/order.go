package service

import (
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// stampDir has a file NAME.ran for each command, which gets new content with each successful run.
const stampDir = conffile.StateDir + "/commands/"

// isStamp reports whether a path is a stamp: a file that the agent changes to trigger a restart after a command or an account change.
func isStamp(path string) bool {
	return strings.HasPrefix(path, stampDir) || strings.HasPrefix(path, starts.AccountStamps)
}

// followCommands orders the service after the manifest's commands that precede it. If a command lists the service in Before, each
// successful run of the command also restarts the service.
func (s *service) followCommands(commands []*agentv1.Command) {
	s.prerequisites = slices.Clone(s.prerequisites)
	for _, c := range commands {
		named := slices.Contains(c.Before, s.want.Name)
		if named || len(c.After) == 0 {
			s.prerequisites = append(s.prerequisites, "command/"+c.Name)
		}
		if named {
			s.watched = append(s.watched, stampDir+c.Name+".ran")
		}
	}
}

// follows returns the listed services that systemd's After= and Before= put before this one.
func (s *service) follows(ctx context.Context) ([]string, error) {
	if !s.want.Running || len(s.peers.services) == 1 {
		return nil, nil
	}
	order := s.peers.order
	if order == nil {
		var err error
		if order, err = readOrder(ctx, s.host, s.peers.services); err != nil {
			return nil, err
		}
		if !order.partial {
			s.peers.order = order
		}
	}
	var names []string
	earlier := order.earlier(s.want.Name)
	for _, other := range s.peers.services {
		if earlier[order.id(other.want.Name)] {
			names = append(names, other.Name())
		}
	}
	return names, nil
}

// replaceCode are the kinds of resources that come before a service, but whose failure must not keep it from starting. They come first
// because they replace code, so that the service restarts in the same interruption.
var replaceCode = []string{"reinstall", "upgrade"}

func (s *service) predecessors() []string {
	after := s.appendStartup(slices.Concat(s.prerequisites, replaceCode))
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
