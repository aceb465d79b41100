package clouds

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
)

// script is a fixed list of faults for API calls, and of hook points at which the leader is killed or deposed.
type script struct {
	mu sync.Mutex
	// faults are what happens to the first calls of a kind, in order.
	faults map[kind][]fault
	// kills and deposes name points in the control loop, such as "launch.called". The first leader to reach a point is killed, or loses
	// its leadership but keeps running.
	kills, deposes map[string]bool
	// calls counts the API calls that reached the fault-injecting proxy.
	calls map[kind]int
}

func (s *script) faultConfig() faultConfig {
	s.calls = map[kind]int{}
	return faultConfig{
		decide: func(q apiCall) (fault, *rand.Rand) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.calls[q.kind]++
			what := noFault
			if left := s.faults[q.kind]; len(left) > 0 {
				what, s.faults[q.kind] = left[0], left[1:]
			}
			return what, rand.New(rand.NewPCG(1, 1))
		},
		hook: func(l *testCluster, server *reconciletest.Server, point string) {
			s.mu.Lock()
			killed, deposed := s.kills[point], s.deposes[point]
			delete(s.kills, point)
			delete(s.deposes, point)
			s.mu.Unlock()
			if killed || deposed {
				l.stopLeader(server, killed)
			}
		},
		pause: func() time.Duration { return time.Second },
	}
}

// TestOneEach loses the responses to launch and terminate calls in every possible way. The pool's two machines must each be created
// exactly once, and be deleted without leftovers.
func TestOneEach(t *testing.T) {
	// With each of these faults, the call takes effect but the caller sees an error.
	after := []fault{lost, throttledAfter, unavailableAfter, truncated}
	all := map[string]func() *script{
		"retried after a crash": func() *script {
			return &script{kills: map[string]bool{"launch.called": true, "terminate.called": true}}
		},
		"crash before the call": func() *script {
			return &script{kills: map[string]bool{"begin.committed": true, "launch.before": true, "terminate.before": true}}
		},
		"lost response and a crash": func() *script {
			return &script{
				faults: map[kind][]fault{launchCall: {lost, lost, lost}, terminateCall: {lost, lost}},
				kills:  map[string]bool{"launch.called": true, "terminate.called": true},
			}
		},
		"deposed leader acts late": func() *script {
			return &script{faults: map[kind][]fault{launchCall: {late, late}, terminateCall: {late, late}, changeCall: {late}}}
		},
		"deposed leader's answer is lost": func() *script {
			return &script{deposes: map[string]bool{"launch.called": true, "terminate.called": true}}
		},
	}
	for _, what := range after {
		if depth.Full() {
			all[string(what)] = func() *script {
				return &script{faults: map[kind][]fault{launchCall: {what}, terminateCall: {what}}}
			}
		}
		all[string(what)+" many times"] = func() *script {
			return &script{faults: map[kind][]fault{launchCall: {what, what, what, what}, terminateCall: {what, what, what, what}}}
		}
	}
	for cloud, start := range map[string]func(*testing.T, uint64) vendor{
		"aws": newAmazon, "azure": newMicrosoft, "gce": newGoogle(t), "hetzner": newHetzner,
	} {
		for name, make := range all {
			t.Run(cloud+"/"+name, func(t *testing.T) {
				ec2Credentials(t)
				s, planned := make(), map[kind]int{}
				for k, all := range s.faults {
					planned[k] = len(all)
				}
				withCluster(t, 1, start, s.faultConfig(), &runStats{}, func(l *testCluster) {
					l.applyPool(2)
					l.awaitStable(2)
					made := l.vendor.launchCounts()
					if len(made) != 2 {
						t.Errorf("%d machines were made, want 2: %v", len(made), made)
					}
					l.deleteAndCheckLeaks()
					if s.calls[launchCall] < 2 || s.calls[terminateCall] < 1 {
						t.Errorf("calls = %v, want at least 2 launches and 1 termination", s.calls)
					}
					// A call is not retried once a list shows its effect, so only the first fault of each kind must occur.
					for k, left := range s.faults {
						if len(left) >= planned[k] {
							t.Errorf("%s: %v did not happen", k, left)
						}
					}
					if len(s.kills)+len(s.deposes) > 0 {
						t.Errorf("no server came to %v %v", s.kills, s.deposes)
					}
					if l.terms == 1 && (s.deposes != nil || s.kills != nil) {
						t.Error("one server has led all the time")
					}
				})
			})
		}
	}
}

// TestDeletedMeanwhile deletes a pool while the proxy delays its launch calls, whose leader has been deposed or has seen an error. The
// instances that appear late must be terminated while their machine records exist, not discovered as orphans.
func TestDeletedMeanwhile(t *testing.T) {
	for cloud, start := range map[string]func(*testing.T, uint64) vendor{"aws": newAmazon, "gce": newGoogle(t), "hetzner": newHetzner} {
		for _, what := range []fault{late, slow} {
			t.Run(cloud+"/"+string(what), func(t *testing.T) {
				ec2Credentials(t)
				s := &script{faults: map[kind][]fault{launchCall: {what, what}}}
				withCluster(t, 1, start, s.faultConfig(), &runStats{}, func(l *testCluster) {
					l.applyPool(2)
					l.awaitLaunchCall(time.Minute)
					l.deleteAndCheckLeaks()
					if made := l.vendor.launchCounts(); len(made) == 0 {
						t.Error("nothing was made")
					}
				})
			})
		}
	}
}
