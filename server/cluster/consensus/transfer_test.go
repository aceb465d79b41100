package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestNewLeaderOutwaitsAnOldTransfer(t *testing.T) {
	for lasts, want := range map[time.Duration]error{2 * rpcTimeout: nil, time.Hour: errStuckTransfer} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := afterOldTransfer(t.Context(), func() error {
				if time.Since(began) < lasts {
					return raft.ErrLeadershipTransferInProgress
				}
				return nil
			})
			if err != want {
				t.Errorf("behind a transfer of %s: %v, want %v", lasts, err, want)
			}
		})
	}
}
