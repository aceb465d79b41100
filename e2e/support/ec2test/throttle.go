package ec2test

import (
	"strings"
	"time"
)

// bucket gives the capacity of a token bucket, and its refill rate in tokens per second.
type bucket struct {
	size, rate float64
}

// requestBucket returns the bucket that limits the calls of an action. The figures are from "Request throttling for the Amazon EC2 API"
// (Amazon EC2 Developer Guide).
func requestBucket(action string, filtered bool) bucket {
	switch action {
	case "RunInstances", "StartInstances":
		return bucket{5, 2}
	case "TerminateInstances", "DeleteNetworkInterface", "DeleteVolume":
		return bucket{100, 5}
	case "CreateTags", "DeleteTags":
		return bucket{100, 10}
	case "DescribeInstances", "DescribeInstanceStatus", "DescribeNetworkInterfaces", "DescribeSecurityGroups",
		"DescribeSpotInstanceRequests", "DescribeVolumes":
		if !filtered {
			return bucket{50, 10}
		}
	}
	if strings.HasPrefix(action, "Describe") || strings.HasPrefix(action, "Get") {
		return bucket{100, 20}
	}
	return bucket{50, 5}
}

// resourceBucket returns the bucket that limits how many instances an action affects, if the action has such a limit.
func resourceBucket(action string) (bucket, bool) {
	switch action {
	case "RunInstances":
		return bucket{1000, 2}, true
	case "TerminateInstances":
		return bucket{1000, 20}, true
	}
	return bucket{}, false
}

// bucketLevel is the number of tokens that a bucket contained at a given time.
type bucketLevel struct {
	tokens float64
	at     time.Time
}

// takeTokens removes n tokens from the named bucket if it has enough, and reports whether it did.
func (s *Server) takeTokens(name string, b bucket, n float64, now time.Time) bool {
	l, ok := s.bucketLevels[name]
	if !ok {
		l = bucketLevel{tokens: b.size, at: now}
	}
	l.tokens = min(b.size, l.tokens+now.Sub(l.at).Seconds()*b.rate)
	l.at = now
	// Allow for rounding errors in the sum of many small refills.
	const epsilon = 1e-6
	enough := l.tokens+epsilon >= n
	if enough {
		l.tokens -= n
	}
	s.bucketLevels[name] = l
	return enough
}

// checkRequestRate returns RequestLimitExceeded if throttling is enabled and the action's bucket is empty.
func (c *call) checkRequestRate() *apiError {
	if c.service != "ec2" || !c.server.config.Throttling {
		return nil
	}
	_, hasFilters := c.params["Filters"]
	_, hasPages := c.params["MaxResults"]
	filtered := hasFilters || hasPages
	name := c.action
	if !filtered {
		name += " unfiltered"
	}
	if !c.server.takeTokens(name, requestBucket(c.action, filtered), 1, c.now) {
		return newAPIError("RequestLimitExceeded", "Request limit exceeded.")
	}
	return nil
}

// checkResourceRate is like checkRequestRate, but takes one token from the resource bucket for each of n instances.
func (c *call) checkResourceRate(n int) *apiError {
	b, ok := resourceBucket(c.action)
	if !ok || !c.server.config.Throttling {
		return nil
	}
	if !c.server.takeTokens(c.action+" resources", b, float64(n), c.now) {
		return newAPIError("RequestLimitExceeded", "Request limit exceeded.")
	}
	return nil
}
