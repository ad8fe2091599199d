# Amir, Awerbuch, Barak, Borgstrom, Keren: "An Opportunity Cost Approach for Job Assignment in a
# Scalable Computing Cluster". Machines, jobs and thrashing are from the paper. The 1,000 seconds
# of arrivals are from its conference version. The work of a batch is divided as in its text.
about: |
  The paper on the cost function (Amir et al. 2000), with the work of a batch divided among its jobs,
  as in its text. Round robin thrashes more than in the published figures, so the other policies are
  further ahead of it. No interpretation reproduces the absolute figures; only the ratios are
  comparable. See docs/results/scenarios.md.
beside: [epvm-each]
machines:
  - { id: pentium-pro-200, count: 3, speed: 1, memoryMb: 64 }
  - { id: pentium-133, count: 2, speed: 0.665, memoryMb: 32 }
  - { id: laptop-90, speed: 0.45, memoryMb: 24 }
jobs:
  untilS: 1000
  everyS: 10
  gaps: geometric
  cpuS: { inverse: 2 }
  # 1/m per cent of 64 MB, capped because a job that fits on no machine would thrash on all of them.
  memoryMb: { inverse: 0.64, max: 64 }
  batches: { part: 0.05, jobsMax: 20, cpuTimes: 10, share: divided }
thrashing: 10
published:
  - { policy: e-pvm, to: round-robin, ratio: 0.683 }
  - { policy: mosix, to: round-robin, ratio: 0.597 }
  - { policy: e-mosix, to: round-robin, ratio: 0.522 }
  - { policy: e-mosix, to: e-pvm, ratio: 0.764 }
  - { policy: e-mosix, to: mosix, ratio: 0.874 }
