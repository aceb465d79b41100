package reclaim

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// ec2, gce and azure each query one cloud's metadata service. Their ask methods return the notice that this spot machine will be
// reclaimed, or nil if there is none yet.
//
// ec2 follows the Amazon EC2 User Guide, "Spot Instance interruption notices" and "Use the Instance Metadata Service" (IMDSv2).
type ec2 struct{ token string }

func (e *ec2) ask(ctx context.Context, c *client) (*agentv1.Reclaim, error) {
	if e.token == "" {
		a, err := c.do(ctx, request{
			method: http.MethodPut, path: "/latest/api/token", header: "X-aws-ec2-metadata-token-ttl-seconds", value: "21600",
		})
		if err != nil {
			return nil, err
		}
		e.token = string(a.body)
	}
	a, err := c.do(ctx, request{path: "/latest/meta-data/spot/instance-action", header: "X-aws-ec2-metadata-token", value: e.token})
	if a.status == http.StatusNotFound {
		return nil, nil
	}
	if err != nil {
		e.token = "" // It expires after six hours.
		return nil, err
	}
	return instanceAction(a.body)
}

func instanceAction(body []byte) (*agentv1.Reclaim, error) {
	var notice struct{ Action, Time string }
	if err := json.Unmarshal(body, &notice); err != nil {
		return nil, fmt.Errorf("cannot read the instance action: %w", err)
	}
	if !slices.Contains([]string{"terminate", "stop", "hibernate"}, notice.Action) {
		return nil, fmt.Errorf("cannot read the instance action: %.64q is unknown", notice.Action)
	}
	return &agentv1.Reclaim{At: unixSeconds(time.RFC3339, notice.Time), Message: "the instance action is " + notice.Action}, nil
}

// unixSeconds parses a time for Reclaim.at. If it cannot, it returns 0, which means that the machine may end at any moment.
func unixSeconds(layout, text string) int64 {
	at, err := time.Parse(layout, text)
	if err != nil {
		return 0
	}
	return max(0, at.Unix())
}

// gce follows Compute Engine's "Create and use Spot VMs" and "View and query VM metadata". The service answers as soon as the value's
// ETag differs from the given one, so no change is lost between two requests. It does not tell when the machine ends.
type gce struct{ etag string }

func (g *gce) ask(ctx context.Context, c *client) (*agentv1.Reclaim, error) {
	// The long poll is short, because a silently broken connection hides a notice until it times out.
	const waits = 10 * time.Second
	const value = "/computeMetadata/v1/instance/preempted"
	query := fmt.Sprintf("?wait_for_change=true&timeout_sec=%.0f&last_etag=%s", waits.Seconds(), url.QueryEscape(g.etag))
	a, err := c.do(ctx, request{path: value + query, header: "Metadata-Flavor", value: "Google", waits: waits})
	if err != nil {
		return nil, err
	}
	if g.etag = a.etag; strings.TrimSpace(string(a.body)) != "TRUE" {
		return nil, nil
	}
	return &agentv1.Reclaim{Message: "the instance is preempted"}, nil
}

// azure follows "Azure Metadata Service: Scheduled Events for Linux VMs". A machine also gets the events of others in its availability
// set or placement group, so it must know its name.
type azure struct{ name string }

func (z *azure) ask(ctx context.Context, c *client) (*agentv1.Reclaim, error) {
	get := func(path string) (answer, error) {
		return c.do(ctx, request{path: path, header: "Metadata", value: "true"})
	}
	if z.name == "" {
		a, err := get("/metadata/instance/compute/name?api-version=2021-02-01&format=text")
		if err != nil {
			return nil, err
		}
		z.name = strings.TrimSpace(string(a.body))
	}
	a, err := get("/metadata/scheduledevents?api-version=2020-07-01")
	if err != nil {
		return nil, err
	}
	return preemption(a.body, z.name)
}

func preemption(body []byte, machine string) (*agentv1.Reclaim, error) {
	var scheduled struct {
		Events []struct {
			// NotBefore is empty once the event has started.
			EventType, NotBefore string
			Resources            []string
		}
	}
	if err := json.Unmarshal(body, &scheduled); err != nil {
		return nil, fmt.Errorf("cannot read the scheduled events: %w", err)
	}
	own := func(name string) bool { return strings.EqualFold(name, machine) }
	for _, e := range scheduled.Events {
		if e.EventType == "Preempt" && slices.ContainsFunc(e.Resources, own) {
			return &agentv1.Reclaim{At: unixSeconds(http.TimeFormat, e.NotBefore), Message: "the event Preempt is scheduled"}, nil
		}
	}
	return nil, nil
}
