package api

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// defaultAuthorityOverlap is how long a replaced authority stays trusted by default. An agent may be offline for that long.
	defaultAuthorityOverlap = 30 * 24 * time.Hour
	maxAuthorityOverlap     = 365 * 24 * time.Hour
	// minAuthorityOverlap is how long connected agents need to renew their certificates.
	minAuthorityOverlap = 24 * time.Hour
)

// RotateAuthority replaces the certificate authority or key that req.Purpose selects. A replaced authority stays trusted for req.Keep.
func (s *clusterService) RotateAuthority(ctx context.Context, req *provisionrv1.RotateAuthorityRequest) (*provisionrv1.RotateAuthorityResponse, error) {
	if req.Purpose == "join" {
		return s.rotateJoinKey(ctx, req)
	}
	keep, err := boundedDuration("keep", req.Keep, defaultAuthorityOverlap, maxAuthorityOverlap)
	if err != nil {
		return nil, err
	}
	if _, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
		return nil, err
	}
	if keep < minAuthorityOverlap {
		return nil, errs.New(errs.Invalid, "cannot retire the current key within %s: machines need %s to get new certificates", keep, minAuthorityOverlap)
	}
	until := time.Now().Add(keep).Truncate(time.Second)
	rotate := s.Authority.Rotate
	switch req.Purpose {
	case "ssh":
		rotate = s.Authority.RotateSSH
	case "services":
		rotate = s.Authority.RotateServices
	}
	commands, err := rotate(until)
	if err != nil {
		return nil, err
	}
	for _, command := range commands {
		if _, err := s.write(ctx, "", command); err != nil {
			return nil, err
		}
	}
	return &provisionrv1.RotateAuthorityResponse{Until: timestamppb.New(until)}, nil
}
