package ec2test

import (
	"cmp"
	"time"
)

// Config configures a [Server], the fake of EC2. With the zero value, reads are never stale, there are no limits or faults, and
// instances start and terminate immediately.
type Config struct {
	// Seed seeds all random choices: identifiers, staleness and zones.
	Seed uint64
	// Region. Default: eu-central-1.
	Region string
	// Account number. Default: 123456789012.
	Account string
	// AccessKeyID and SecretAccessKey that requests must be signed with. Default: a fixed test key.
	AccessKeyID, SecretAccessKey string
	// Lag simulates eventual consistency: it is the maximum age of the state that a call reads. If it is zero, every call sees the
	// effects of all earlier calls.
	Lag time.Duration
	// BootTime is how long instances are pending. Zero: the first Describe sees them running.
	BootTime time.Duration
	// ShutdownTime is how long instances are shutting-down. Zero: not at all.
	ShutdownTime time.Duration
	// VolumeTime is how long it takes to create, attach or resize a volume. Zero: no time.
	VolumeTime time.Duration
	// TerminatedFor is how long terminated instances stay listed. Default: 1 h.
	TerminatedFor time.Duration
	// TokenLife is how long client tokens are remembered. Default: 24 h.
	TokenLife time.Duration
	// VCPUs is the quota of running on-demand vCPUs. Default: 100,000, which no test reaches.
	VCPUs int
	// SpotVCPUs is the quota of spot vCPUs. Default: the same as VCPUs.
	SpotVCPUs int
	// ShortPages makes a page of results contain fewer items than requested, possibly none, with a token for the next page.
	ShortPages bool
	// ReplayTerminated makes a client token whose instance is terminated return that instance, as EC2 did until 2025, instead of the
	// error IdempotentInstanceTerminated.
	ReplayTerminated bool
	// NeverSpot simulates an account that has never had a spot instance, and therefore lacks the service-linked role for them.
	NeverSpot bool
	// Throttling rate-limits calls with the token buckets that AWS documents.
	Throttling bool
}

func (c Config) withDefaults() Config {
	c.Region = cmp.Or(c.Region, "eu-central-1")
	c.Account = cmp.Or(c.Account, "123456789012")
	if c.AccessKeyID == "" {
		c.AccessKeyID, c.SecretAccessKey = "AKIAEC2TESTEC2TEST00", "ec2test/not+a+real+secret+access+key0000"
	}
	c.TerminatedFor = cmp.Or(c.TerminatedFor, time.Hour)
	c.TokenLife = cmp.Or(c.TokenLife, 24*time.Hour)
	c.VCPUs = cmp.Or(c.VCPUs, 100_000)
	c.SpotVCPUs = cmp.Or(c.SpotVCPUs, c.VCPUs)
	return c
}
