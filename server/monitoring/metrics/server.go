package metrics

func (m *Metrics) collectServer(out samples) {
	s := m.config.Status()
	out.add("server_info", "The server's name and version.", 1, "name", s.GetMember().GetMetadata().GetName(), "version", s.GetMember().GetVersion())
	out.add("server_is_leader", "Whether this server is the leader.", oneIf(s.GetLeader()))
	out.add("server_has_leader", "Whether this server knows a leader.", oneIf(m.config.Leader() != ""))
	out.add("server_commit_index", "The highest log index known to be committed.", float64(s.GetCommitIndex()))
	out.add("server_applied_index", "The log index of this server's state.", float64(s.GetAppliedIndex()))
	out.add("server_commands_total", "Commands of the log that this server has applied.", float64(m.config.Commands()))
	out.add("server_plans_total", "Plans that this server has made as the leader.", float64(m.config.Plans()))
	out.add("server_plan_differences_total", "Checks against a full plan that found a missed change, and mended it.", float64(m.config.Differences()))
	out.add("server_agents", "Agents connected to this server.", float64(s.GetSessions()))
	out.add("server_behind", "Whether the server has recently been too slow to serve its agents.", oneIf(s.GetBehind() != ""))
	for part, problem := range map[string]string{"log": s.GetFault(), "audit": s.GetAuditError(), "backup": s.GetBackupError()} {
		out.add("server_write_failing", "Whether the server cannot write its log, audit trail or backups.", oneIf(problem != ""), "part", part)
	}
	if at := s.GetCertificateExpires(); at != nil {
		out.add("server_certificate_expiry_timestamp_seconds", "When the server's certificate expires.", float64(at.GetSeconds()))
	}
	if at := s.GetLastBackup(); at != nil {
		out.add("server_last_backup_timestamp_seconds", "When the newest verified backup was taken.", float64(at.GetSeconds()))
	}
	m.collectDNS(out)
}

func (m *Metrics) collectDNS(out samples) {
	var queries uint64
	results := map[string]uint64{}
	for _, s := range m.config.DNS() {
		queries += s.Queries
		results["positive"] += s.Positive
		results["nodata"] += s.NoData
		results["nxdomain"] += s.NameError
		results["refused"] += s.Refused
		results["failed"] += s.Failed
		results["limited"] += s.Limited + s.Slipped
	}
	out.add("dns_queries_total", "DNS messages received.", float64(queries))
	for result, n := range results {
		out.add("dns_answers_total", "DNS answers by result.", float64(n), "result", result)
	}
}
