import { markup } from "./harness";

export interface Question {
  /** The question that the page answers, as written in docs/contributing/console.md. */
  question: string;
  /** The links that lead from the overview to the answer. */
  clicks: [] | [string | RegExp] | [string | RegExp, string | RegExp];
  answer: string | RegExp;
}

/** The pages of the test cluster (see scene.ts) by path, each with the question that it answers. */
export const pages: Record<string, Question> = {
  "/": { question: "What needs me now?", clicks: [], answer: /compact-1 needs approval.*rollout of web is waiting.*zk-2 fails a proof/s },
  "/pools": { question: "Which pools are there?", clicks: ["Pools"], answer: /db\s+ready\s+\d+ of \d+.*zk\s+degraded/s },
  "/machines": { question: "Which machines are not ready?", clicks: ["Machines"], answer: /1 degraded.*zk-2\s+zk\s+local\s+degraded/s },
  "/pools/zk": { question: "Why is zk not ready?", clicks: ["zk"], answer: "not in the quorum" },
  "/pools/zk/manifest": { question: "What exactly is this pool?", clicks: ["zk", "Manifest"], answer: /kind: Pool.*zoo\.cfg/s },
  "/pools/web/rollout": { question: "What is the change waiting for?", clicks: [/The rollout of web/], answer: /1 of 1 proven.*waiting for approval/s },
  "/pools/zk/proofs": { question: "Which assumption fails where?", clicks: ["zk", "Proofs"], answer: /\d failed.*check\.serving.*zk-2/s },
  "/pools/web/revisions": { question: "Who changed what?", clicks: ["web", "Revisions"], answer: /2\.4\.0.*2\.5\.0.*admin/s },
  "/pools/zk/charts": { question: "How fast do machines converge, and do their clocks agree?", clicks: ["zk", "Charts"], answer: /first boot.*±/s },
  "/pools/zk/events": { question: "What happened in this pool?", clicks: ["zk", "Events"], answer: "ProofFailed" },
  "/pools/zk/logs": { question: "What do the pool's services say?", clicks: ["zk", "Logs"], answer: /All units.*zk-\d.*Times are in UTC/s },
  "/machines/zk-2": { question: "Why is this machine in this state?", clicks: [/^zk-2:/], answer: /not in the quorum.*CPU\s+\d+%.*Memory\s+\d+%.*Debian.*total/s },
  "/machines/zk-2/proofs": { question: "Who checked what?", clicks: [/^zk-2:/, "Proofs"], answer: /Checked by\s+zk-1/ },
  "/machines/zk-2/resources": { question: "What did the agent change?", clicks: [/^zk-2:/, "Resources"], answer: /zoo\.cfg\s+drift repaired/ },
  "/machines/zk-2/events": { question: "What happened to this machine?", clicks: [/^zk-2:/, "Events"], answer: "DriftRepaired" },
  "/machines/zk-2/console": { question: "What did it print while booting?", clicks: [/^zk-2:/, "Console"], answer: /zk-2 \S+\[\d+\]:/ },
  "/machines/zk-2/logs": { question: "What does this service say?", clicks: [/^zk-2:/, "Logs"], answer: /All units.*Times are in UTC/s },
  "/workflows": { question: "What ran, and what runs next?", clicks: ["Workflows"], answer: /compact-1.*Next scheduled runs\s+reminder/s },
  "/workflows/compact": { question: "What does this workflow do?", clicks: ["Workflows", /^compact$/], answer: /keep.*purged.*compact-1/s },
  "/runs/compact-1": { question: "What am I asked to approve?", clicks: [/compact-1 needs/], answer: /Keep only 3 snapshots.*purge.*inspected/s },
  "/events": { question: "What just happened?", clicks: ["Events"], answer: /Token \S+ was created/ },
  "/names": { question: "Do a name and its address agree?", clicks: ["Names"], answer: /10\.214\.\d+\.\d+\s+zk-1\.provisionr\.internal\s+ok/ },
  "/network": { question: "Who may reach this port?", clicks: ["Network"], answer: /5432\/tcp\s*postgres/ },
  "/providers": { question: "Does each provider answer, and what runs there?", clicks: ["Providers"], answer: /local\s+ok.*1 degraded.*zk\s*2/s },
  "/secrets": { question: "What uses this secret?", clicks: ["Secrets"], answer: /db-password\s+1\s.*pool db/s },
  "/cluster": { question: "Can we lose a server?", clicks: ["Cluster"], answer: /Can lose\s+0 servers.*iB free/s },
  // A locked machine fetches its package lists only five minutes after its start.
  "/updates": { question: "Who still needs the update?", clicks: ["Updates"], answer: /zk-\S+\s+(.*pending|unknown\s.*package lists are missing)/ },
  // The pool of an earlier test may still be baking its image, on an instance that the ledger lists as "expected".
  "/ledger": { question: "Do we pay for instances that we do not know?", clicks: ["Cloud ledger"], answer: /local\s+(1 expected\s+)?2 matched/ },
  "/audit": { question: "Who did that?", clicks: ["Audit"], answer: /admin\s+(created token|signed in|applied|read|ran)/ },
  "/access": { question: "Who has access?", clicks: ["Users and tokens"], answer: markup },
};

/** One of each kind of form. */
export const forms = [
  "/search?q=b-",
  "/pools/db/scale?review&size=1",
  "/pools/web/undo",
  "/new",
  "/new?example=postgresql&name=shop&provider=local",
  "/pools/web/edit",
  "/pools/db/delete",
  "/pools/zk/exec",
  "/machines/zk-2/replace",
  "/workflows/compact/start",
  "/runs/compact-1/answer",
  "/secrets/set?name=db-password",
  "/access/tokens/new",
];
