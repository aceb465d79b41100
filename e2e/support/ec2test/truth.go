package ec2test

import (
	"net/netip"
	"time"
)

// Instance is the current state of an instance, for tests to inspect. Unlike the API's responses, it is never stale.
type Instance struct {
	ID, Type, Zone, Subnet, VPC, Image string
	// State is pending, running, stopping, stopped, shutting-down or terminated. Terminated instances never expire here.
	State string
	// Reason is why it was terminated, such as Client.UserInitiatedShutdown. It is empty until then.
	Reason string
	// Token is the client token of the call that made it.
	Token string
	// Address is the primary private address. All three addresses are zero after termination.
	Address, Public, IPv6 netip.Addr
	// Groups are ids of security groups.
	Groups   []string
	Tags     map[string]string
	UserData []byte
	Spot     bool
	// SpotRequest is the id of the spot request, if any.
	SpotRequest string
	KeyName     string
	Profile     string
	// HTTPTokens is required or optional (IMDSv2).
	HTTPTokens string
	Launched   time.Time
	// Terminated is when it reached that state; zero before.
	Terminated time.Time
	// Reboots counts the calls of RebootInstances, and Starts those of StartInstances that found it stopped.
	Reboots, Starts int
	// RootVolume is the ID of the volume that it boots from.
	RootVolume string
	// Interruption is when EC2 reclaims a spot instance. It is zero until that is announced.
	Interruption time.Time
}

// Alive reports whether the instance is pending or running.
func (i Instance) Alive() bool { return i.State == "pending" || i.State == "running" }

// Group is the current state of a security group.
type Group struct {
	ID, Name, Description, VPC string
	Tags                       map[string]string
	// Rules is sorted. Examples are "in tcp 22-22 10.0.0.0/8" and "out -1 sg-0123".
	Rules []string
}

// Volume is the current state of a volume.
type Volume struct {
	ID, Type, State, Instance, Device, Zone string
	Size, IOPS                              int
	Encrypted, DeleteOnTermination          bool
	// Key is the KMS key, as the request named it.
	Key  string
	Tags map[string]string
}

// Interface is the current state of a network interface.
type Interface struct {
	ID, State, Instance, Subnet string
	Address                     netip.Addr
	Groups                      []string
	DeleteOnTermination         bool
	Tags                        map[string]string
}

// Image describes an AMI for [Server.AddImage].
type Image struct {
	// ID, such as ami-0123456789abcdef0. Default: generated.
	ID string
	// Name, by which images are found. Required.
	Name string
	// Owner is an account number. Default: the server's own account. Alias is amazon or empty.
	Owner, Alias string
	// Architecture is x86_64 or arm64. Default: x86_64.
	Architecture string
	// Created is the time of creation. Default: now.
	Created time.Time
	// RootSize in GiB. Default: 8.
	RootSize int
	// State is available, pending or failed. Default: available.
	State string
	// Deprecated hides the image from lists, unless the client owns it, requests it by ID or asks for deprecated images.
	Deprecated bool
	// Windows sets the image's platform to Windows.
	Windows bool
}
