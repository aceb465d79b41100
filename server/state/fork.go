package state

// Fork returns an independent store that starts from this store's committed state. Writes to it are private.
// It costs next to nothing.
func (s *Store) Fork() *Store {
	fork := &Store{db: s.db.Snapshot(), watchers: map[Table]chan struct{}{}}
	fork.current.Store(&Snapshot{txn: fork.db.Txn(false)})
	return fork
}
