package backup

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/times"
)

// checkWithin is how long a failing check is repeated, for services that are slow to answer.
const checkWithin = time.Minute

// original returns the state with the names under which the snapshots were made.
func (j *Job) original() *desired.State {
	slot := j.want().DrillOf
	if slot == "" {
		return j.State
	}
	s := *j.State
	s.Machine = proto.CloneOf(s.Machine)
	s.Machine.Name, s.Machine.Pool = slot, slot[:max(0, strings.LastIndexByte(slot, '-'))]
	return &s
}

// drill restores a snapshot on a temporary machine, and checks it. Scripts and services see the data only while the machine is cut off.
func (j *Job) drill(ctx context.Context, id string) error {
	if j.want().DrillOf == "" {
		return errors.New("this is not the machine of a drill: run `provisionr backup drill " + j.State.Machine.GetPool() + "`")
	}
	began := time.Now()
	n, err := j.fetch(ctx, id)
	if err != nil {
		return err
	}
	if err := j.Isolate(ctx); err != nil {
		return because("cannot cut the machine off", err)
	}
	defer func() { _ = j.stop(context.WithoutCancel(ctx), j.want().Services) }() // The machine is deleted anyway.
	if len(j.want().Paths) > 0 {
		err = j.restore(ctx, id)
	}
	if err == nil {
		err = j.start(ctx, j.want().Services)
	}
	if err == nil && len(j.want().Paths) == 0 {
		err = j.load(ctx, n)
	}
	if err != nil {
		return err
	}
	restored := time.Now()
	for pause := time.Second; ; pause *= 2 {
		if err = j.script(ctx, "check", j.want().Check, nil, nil); err == nil {
			j.say("the drill has passed: snapshot %s was restored in %s, and checked in %s", n.Snapshot.ID,
				restored.Sub(began).Round(time.Second), time.Since(restored).Round(time.Second))
		}
		if err == nil || time.Since(restored) > checkWithin || !times.Sleep(ctx, pause) {
			return err
		}
	}
}
