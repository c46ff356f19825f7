// Singularity's page.

import { start } from "../lib/shell.js";
import { frameworkNavigation } from "../navigation.js";
import { deployPage } from "./deploy.js";
import { deployForm, editForm, newForm } from "./forms.js";
import { overview } from "./list.js";
import { requestPage } from "./request.js";
import { taskPage } from "./task.js";

start({
  brand: "Mesos",
  home: "requests",
  routes: {
    requests: (id, deploy) => (deploy ? deployPage(id, deploy) : id ? requestPage(id) : overview()),
    tasks: (id) => (id ? taskPage(id) : overview()),
    new: newForm,
    edit: (id) => (id ? editForm(id) : overview()),
    deploy: (id) => (id ? deployForm(id) : overview()),
  },
  navigation: () => frameworkNavigation("sections/singularity", "Singularity"),
});
