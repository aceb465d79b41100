package recipe

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Describe returns the status of a pool's baked images, which have the pool's packages preinstalled, as one line per provider that
// bakes them. A line says which image new machines boot from and what happens next. Unless now is zero, it also says what a delayed
// bake is waiting for.
func Describe(s *state.Snapshot, p *provisionrv1.Pool, now time.Time) (lines []string) {
	for _, provider := range spec.Providers(p.GetSpec()) {
		if !Bakes(s, p, provider) {
			continue
		}
		line := statusLine(s, p, provider)
		if why := waitReason(s, p, provider, now); why != "" {
			line += "; the bake waits, because " + why
		}
		lines = append(lines, line)
	}
	return lines
}

// waitReason returns why a bake that is due does not run, or "".
func waitReason(s *state.Snapshot, p *provisionrv1.Pool, provider string, now time.Time) string {
	if now.IsZero() {
		return ""
	}
	r, err := Of(s, p, p.GetMetadata().GetGeneration(), provider)
	if errors.Is(err, errUnpinned) {
		return "the base image is chosen only with the pool's first machine there"
	} else if err != nil {
		return ""
	}
	latest, _ := s.BakesOf(provider, r.Key)
	begun := latest != nil && latest.GetPhase() < raftlogv1.Bake_PHASE_READY
	switch {
	case begun && latest.GetProviderId() == "":
		return "the provider has yet to launch that machine"
	case begun, DueAt(s, provider, r.Key, rebakeAfter(p)).After(now):
		return ""
	}
	need := Needs(s, provider)[r.Key]
	if need == nil || need.Recipe == nil {
		return fmt.Sprintf("generation %d is not proven on all machines", p.GetMetadata().GetGeneration())
	}
	return Obstacle(s, need.Recipe, provider, now)
}

func baseImageLine(provider string) string {
	return "new machines at provider " + provider + " boot from the base image"
}

// statusLine returns the status line for one provider, without the reason for a delay.
func statusLine(s *state.Snapshot, p *provisionrv1.Pool, provider string) string {
	line := baseImageLine(provider)
	r, err := Of(s, p, p.GetMetadata().GetGeneration(), provider)
	if err != nil && !errors.Is(err, errUnpinned) && !errors.Is(err, errUnresolved) {
		return line + "; no image is baked, because " + err.Error()
	}
	var latest, ready *raftlogv1.Bake
	if err == nil {
		latest, ready = s.BakesOf(provider, r.Key)
	}
	if ready != nil {
		line = state.BakedImage(ready)
	}
	switch created := latest.GetCreated().AsTime(); {
	case latest.GetFailed():
		return fmt.Sprintf("%s; the bake is repeated after %s, because %s", line, state.Moment(RetryAt(latest)), latest.GetReason())
	// There has been no bake, or the latest was discarded.
	case latest == nil, latest.GetPhase() > raftlogv1.Bake_PHASE_READY:
		return line + "; once the pool is proven, one more machine runs for some minutes to bake an image"
	case latest == ready:
		return fmt.Sprintf("%s; it is baked again after %s", line, state.Moment(created.Add(rebakeAfter(p))))
	default:
		return fmt.Sprintf("%s; machine %s has been baking an image since %s", line, latest.GetId(), state.Moment(created))
	}
}

// Changes returns lines that describe how a request changes a pool's baked images. refused maps each provider that cannot bake the
// images to its reason.
func Changes(before, after *state.Snapshot, pool string, refused map[string]string) []string {
	oldLines, newLines := Describe(before, before.Pool(pool), time.Time{}), Describe(after, after.Pool(pool), time.Time{})
	if len(oldLines) > 0 && len(newLines) == 0 && after.Pool(pool) != nil {
		return []string{"new machines boot from the base image; baked images that no pool needs any more are deleted"}
	}
	for provider, why := range refused {
		if i := slices.Index(newLines, statusLine(after, after.Pool(pool), provider)); i >= 0 {
			newLines[i] = baseImageLine(provider) + "; no image can be baked: " + why
		}
	}
	return slices.DeleteFunc(newLines, func(line string) bool { return slices.Contains(oldLines, line) })
}
