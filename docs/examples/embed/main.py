from sentence_transformers import SentenceTransformer

model = SentenceTransformer("sentence-transformers/all-MiniLM-L6-v2")


def handle(texts: list[str]) -> list[list[float]]:
    return model.encode(texts).tolist()
