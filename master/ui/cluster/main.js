// The masters' page.

import { actors } from "../actors/routes.js";
import { list } from "../lib/api.js";
import { route } from "../lib/router.js";
import { start } from "../lib/shell.js";
import { sectionOf, sections } from "../navigation.js";
import { agents } from "./agents.js";
import { summary } from "./common.js";
import { followLeader } from "./failover.js";
import { frameworks } from "./frameworks.js";
import { announcedHandoff, handoff, sectionHref } from "./handoff.js";
import { maintenance } from "./maintenance.js";
import { offers } from "./offers.js";
import { clusterHistory, masterLog, overview } from "./overview.js";
import { roles } from "./roles.js";
import { sandboxPage } from "./sandbox.js";
import { taskPage } from "./task.js";
import { taskList } from "./tasks.js";

start({
  brand: "Mesos",
  home: "overview",
  routes: {
    overview: (part) => (part === "log" ? masterLog() : overview()),
    agents,
    frameworks,
    tasks: (framework, id) => (id ? taskPage(framework, id) : taskList()),
    sandboxes: sandboxPage,
    services: () => handoff("services", "Services", "Marathon"),
    jobs: () => handoff("jobs", "Jobs", "Chronos"),
    sections: announcedHandoff,
    roles,
    offers,
    maintenance,
    actors,
  },
  navigation: () => {
    followLeader();
    clusterHistory();
    const { cluster, links } = summary().data ?? {};
    const connected = list(links).filter((framework) => framework.connected);
    const [first, kind = ""] = route().segments;
    const selected = first === "sections" ? sectionOf(kind) : undefined;
    return { selected, name: cluster ?? location.host, groups: sections(sectionHref, connected) };
  },
});
