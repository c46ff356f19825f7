// Chronos' page.

import { start } from "../lib/shell.js";
import { frameworkNavigation } from "../navigation.js";
import { jobForm } from "./form.js";
import { jobPage } from "./job.js";
import { jobList } from "./list.js";

start({
  brand: "Mesos",
  home: "jobs",
  routes: {
    jobs: (name) => (name ? jobPage(name) : jobList()),
    new: () => ({ title: "Create a job", parents: [["Jobs", "#/jobs"]], content: jobForm() }),
  },
  navigation: () => frameworkNavigation("jobs", "Chronos"),
});
