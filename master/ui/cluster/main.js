// The masters' page.

import { followLeader } from "../failover.js";
import { route } from "../lib/router.js";
import { start } from "../lib/shell.js";
import { sectionOf, sections, unusedSections } from "../navigation.js";
import { usagePage } from "./accounting.js";
import { actorSection } from "./actors.js";
import { agents } from "./agents.js";
import { attentionPage } from "./attention.js";
import { summary } from "./common.js";
import { frameworks } from "./frameworks.js";
import { announcedHandoff, frameworkHandoff, handoff, sectionHref, withSites } from "./handoff.js";
import { maintenance } from "./maintenance.js";
import { offers } from "./offers.js";
import { masterLog, overview } from "./overview.js";
import { roles } from "./roles.js";
import { sandboxPage } from "./sandbox.js";
import { searchPage } from "./search.js";
import { secrets } from "./secrets.js";
import { taskPage } from "./task.js";
import { taskList } from "./tasks.js";
import { users } from "./users.js";
import { volumes } from "./volumes.js";
import { workloadList } from "./workload-list.js";

start({
  brand: "Mesos",
  home: "overview",
  routes: {
    overview: (part) => {
      if (part === "log") return masterLog();
      return part === "attention" ? attentionPage() : overview();
    },
    search: searchPage,
    agents,
    frameworks: (id, part) => (part === "open" ? frameworkHandoff(id) : frameworks(id)),
    tasks: (framework, id) => (id ? taskPage(framework, id) : taskList()),
    sandboxes: sandboxPage,
    workloads: workloadList,
    services: () => handoff("services", "Apps", "Marathon"),
    jobs: () => handoff("jobs", "Jobs", "Chronos"),
    sections: announcedHandoff,
    roles,
    usage: usagePage,
    offers,
    maintenance,
    volumes,
    secrets,
    users,
    actors: actorSection,
  },
  navigation: () => {
    followLeader();
    const { cluster } = summary().data ?? {};
    const connected = withSites().filter((framework) => framework.connected);
    const [first, kind = ""] = route().segments;
    const selected = first === "sections" ? sectionOf(kind) : undefined;
    const groups = sections(sectionHref, connected, unusedSections());
    return { selected, search: "#/search", name: cluster ?? location.host, groups };
  },
});
