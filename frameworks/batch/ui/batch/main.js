// The batch scheduler's page.

import { start } from "../lib/shell.js";
import { frameworkNavigation } from "../navigation.js";
import { jobForm } from "./form.js";
import { jobPage } from "./job.js";
import { jobList } from "./list.js";
import { taskPage } from "./task.js";

start({
  brand: "Mesos",
  home: "batch",
  routes: {
    batch: (id, index) => (index ? taskPage(id, index) : id ? jobPage(id) : jobList()),
    new: () => ({ title: "Submit a job", parents: [["Batch", "#/batch"]], content: jobForm() }),
  },
  navigation: () => frameworkNavigation("sections/batch", "Batch"),
});
