# The unmodified sparklyr: `URL JAR`.
library(sparklyr)
library(dplyr, warn.conflicts = FALSE)

arguments <- commandArgs(trailingOnly = TRUE)
config <- livy_config()
config$sparklyr.livy.jar <- arguments[[2]]
config$sparklyr.connect.timeout <- 180
sc <- spark_connect(arguments[[1]], method = "livy", version = "3.5", config = config)

orders <- copy_to(sc, data.frame(customer = c("ann", "bob", "ann"), amount = c(3, 4, 5)), "orders")
totals <- orders %>%
  group_by(customer) %>%
  summarise(total = sum(amount, na.rm = TRUE)) %>%
  arrange(customer) %>%
  collect()
stopifnot(identical(totals$customer, c("ann", "bob")), identical(totals$total, c(8, 4)))

failure <- tryCatch(DBI::dbGetQuery(sc, "SELECT * FROM nothing"), error = conditionMessage)
stopifnot(grepl("TABLE_OR_VIEW_NOT_FOUND", failure))
spark_disconnect(sc)
