"""Sums a hundred numbers, of which a data file has the first."""


class Sum:
    def validate(self, context, runtime, config):
        return config

    def run_job(self, context, runtime, config):
        with open(runtime.getDataFile(config["file"])) as file:
            order = int(file.read())
        with open(config["ledger"], "a") as ledger:
            ledger.write(f"{order}\n")
        return context.sparkContext.range(order, order + 100, numSlices=1).cache().sum()
