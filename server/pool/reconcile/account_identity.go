package reconcile

import (
	"context"

	"google.golang.org/protobuf/proto"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// checkListing records the account that a complete listing came from, and returns an error unless absence from it means that a machine
// is gone. unidentified is set if the provider could not name the account.
func (c caller) checkListing(ctx context.Context, name string, l planner.Listing, account string, unidentified error) error {
	s := c.Store.Read()
	if account == "" && unidentified == nil || s.FeatureLevel() < state.LevelAccounts {
		return nil
	}
	object, found := s.Provider(name), state.FindsMachines(s, name, l.Instances)
	if unidentified != nil {
		if found || object.GetStatus() == nil {
			return nil
		}
		return unidentified
	}
	if !proto.Equal(state.StatusAfter(object, account, found), object.GetStatus()) {
		record := &raftlogv1.RecordAccount{Provider: name, Account: account, HasMachines: found}
		if err := c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordAccount{RecordAccount: record}}); err != nil {
			return err
		}
	}
	return state.WrongAccount(c.Store.Read().Provider(name), account)
}

// provider returns a provider unless it reaches another account than the recorded one. Credentials can change between two lists.
func (c caller) provider(ctx context.Context, name string) (provider.Provider, error) {
	p, err := c.Providers.Provider(name)
	object := c.Store.Read().Provider(name)
	if err != nil || object.GetStatus() == nil {
		return p, err
	}
	account, err := provider.AccountOf(ctx, p)
	if err != nil {
		return nil, err
	}
	return p, state.WrongAccount(object, account)
}
