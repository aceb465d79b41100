package timezone

import (
	"errors"
	"io/fs"
	"path"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_TIMEZONE, Covers: []string{"timezone"}, Observe: observe,
	Wanted: func(s *desired.State) bool { return s.Pool.GetTimezone() != "" },
}}

// observe checks that /etc/localtime links to the desired time zone (localtime(5)), and that tzdata has that zone.
func observe(p *prove.Round) prove.Verdict {
	zone := p.State.Pool.GetTimezone()
	root, err := p.Host.Open()
	if err != nil {
		return prove.CannotObserve(zone, err)
	}
	defer root.Close()
	target, err := root.Readlink("etc/localtime")
	if errors.Is(err, fs.ErrNotExist) {
		target = "zoneinfo/UTC" // the default of localtime(5)
	} else if err != nil {
		target = "zoneinfo/a copy of unknown name"
	}
	_, found, _ := strings.Cut(target, "zoneinfo/")
	if found != zone && !(isUTC(found) && isUTC(zone)) {
		return prove.Failed(zone, found, prove.Repairs)
	}
	if _, err := root.Lstat(path.Join("usr/share/zoneinfo", zone)); err != nil && !isUTC(zone) {
		return prove.Failed(zone, "the system has no such time zone", "add package tzdata to the pool")
	}
	return prove.Proven(zone, zone)
}

func isUTC(zone string) bool { return zone == "UTC" || zone == "Etc/UTC" }
