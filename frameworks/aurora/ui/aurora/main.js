// The Aurora scheduler's page.

import { start } from "../lib/shell.js";
import { frameworkNavigation } from "../navigation.js";
import { jobPage } from "./job.js";
import { jobList } from "./list.js";
import { updatePage } from "./update.js";

start({
  brand: "Mesos",
  home: "jobs",
  routes: {
    jobs: (role, environment, name) => (name ? jobPage(`${role}/${environment}/${name}`) : jobList()),
    updates: (role, environment, name, id) => (id ? updatePage(`${role}/${environment}/${name}`, id) : jobList()),
  },
  navigation: () => frameworkNavigation("sections/aurora", "Aurora"),
});
